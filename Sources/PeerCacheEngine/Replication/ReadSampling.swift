/// Decides whether this peer may report only a sample of its reads to owners and replicas (`periodic-work.md, "Read reports"`).
///
/// The reports guide eviction and start refreshes. A sample is enough while no member is close to evicting, and none refreshes values.
/// Each member states whether that is true for itself when it renews another member's ownership lease.
final class ReadSampling: Sendable {
    /// Every voter is asked within 800 ms, so a member that needs all reads says so again before this time has passed.
    private static let objectionLifetime = TimeSpan.seconds(2)

    private let cluster: Cluster
    private let store: ByteStore
    private let caches: CacheRegistry
    private let isSampleEnough = Atomic(false)
    private let allowedFrom = Atomic(ClusterClock.coarseNow + ReadSampling.objectionLifetime)
    /// How many keys the sharer directory had displaced at the last tick.
    private let displacedCount = Atomic<UInt64>(0)

    init(cluster: Cluster, store: ByteStore, caches: CacheRegistry) {
        self.cluster = cluster
        self.store = store
        self.caches = caches
    }

    /// Whether this peer can do with a sample of the reads of the values that it stores.
    var acceptsSamples: Bool { isSampleEnough.load(ordering: .relaxed) }

    /// Returns whether all members accept samples.
    func isAllowed(at now: MonotonicTime) -> Bool {
        now >= allowedFrom.load(ordering: .relaxed)
    }

    /// Records that a member, which may be this peer, needs all reads.
    func recordObjection() {
        allowedFrom.store(ClusterClock.coarseNow + Self.objectionLifetime, ordering: .relaxed)
    }

    /// Whether this peer's renewals reach all members. An observer has no lease, and only some members of a large cluster are voters.
    private var asksEveryMember: Bool {
        guard !cluster.isObserver, cluster.lifecycle.hasJoined else { return false }
        return cluster.routing.reachableMembers.count < OwnershipLease.votersMax
    }

    /// Determines what this peer needs. Called every 100 ms.
    func tick() {
        let refreshesValues = caches.all.contains { $0.descriptor.refreshPoint != nil }
        let displaced = cluster.counters.value(.sharersDisplaced)
        let isDisplacing = displacedCount.exchange(displaced, ordering: .relaxed) != displaced
        let needsAllReads = refreshesValues || isDisplacing || store.isHalfFull
        isSampleEnough.store(!needsAllReads, ordering: .relaxed)
        if needsAllReads || !asksEveryMember {
            recordObjection()
        }
    }
}
