/// The services that all caches of a peer share. Each component of a cache keeps the ones that it needs.
struct PeerServices {
    let cluster: Cluster
    let store: ByteStore
    let coherence: NearCoherence
    let nearRenewer: NearRenewer
    let nearValidator: NearValidator
    let replicator: Replicator
    let writes: WriteTracking
    let pendingRemovals: PendingRemovals
    let links: CacheLinks
    let dependencies: DependencyGraph
    let tagForwarder: TagRemovalForwarder
    let hotKeys: HotKeys
    let readHistory: ReadHistory
    let writeStamps: WriteStamps
    let lostSlots: LostSlotTracker
    /// The tasks that resolve the misses of this peer's keys.
    let lookups: TaskOwner
    /// The tasks that run loaders, and their limit.
    let loaders: TaskOwner
    let loadsMax: Int
}
