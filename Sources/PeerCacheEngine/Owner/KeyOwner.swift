/// Implements the owner's side of a primary-backup cache (`protocol.md, "Request handling on the owner"`).
///
/// It reads and writes keys for local callers, other peers and other regions, but only while this peer serves the key's slot. This file
/// contains the read path, whose misses go to the ``KeyLoader``.
package final class KeyOwner: Sendable {
    let cluster: Cluster
    let cache: CacheDescriptor
    let store: ByteStore
    package let replicator: Replicator
    private let recentReads: RecentReads
    package let writes: WriteTracking
    package let backingStore: (any BackingStore)?
    package let observers: [any WriteObserver]
    let entries: CacheEntries
    let statistics: CacheStatistics
    let nearCache: NearEntries
    let invalidations: InvalidationSender
    let replicaWriter: ReplicaWriter
    let primaryResolver: PrimaryBackupResolver
    let keyLoader: KeyLoader

    /// Orders competing updates of keys that this peer owns.
    package let updateQueue = UpdateQueue()

    init(definition: CacheDefinition, services: PeerServices, local: LocalLayer, loader: LoaderLayer) {
        cluster = local.cluster
        cache = local.descriptor
        store = services.store
        replicator = services.replicator
        recentReads = services.replicator.recentReads
        writes = services.writes
        backingStore = definition.backingStore
        observers = definition.observers
        entries = local.entries
        statistics = local.statistics
        nearCache = local.nearCache
        invalidations = services.coherence.sender
        replicaWriter = loader.replicaWriter
        primaryResolver = loader.primaryResolver
        keyLoader = loader.keyLoader
    }

    /// The result of a read, as far as the owner can determine it without waiting.
    package enum LocalRead<Value> {
        case found(Value)
        /// The key has no value, and this peer has no way to load it.
        case absent
        /// The key is not stored. ``KeyLoader/joinLoad(_:intent:)`` will find or load it.
        case needsLoad
        /// This peer does not have the key's slot yet. ``KeyOwner/readFromTakeoverSource(_:completion:)`` may find the value.
        case takingOver
        /// This peer does not serve the key's slot.
        case refused
    }

    /// Whether another group of peers may have changed this cache's keys without this peer.
    package var mayHaveMissedChanges: Bool { !replicator.lease.isHeld || replicator.resumption.withholdsValues(of: cache) }

    /// Reads a key from the local store, if this peer serves the key's slot.
    /// - Parameter lookUp: Reads the value from the local store, in the form that the caller needs.
    @inline(__always)  // Otherwise, every remote hit copies its request into the closure. Measured with the `rpc` benchmark.
    package func read<Value>(_ hash: UInt64, _ routing: Routing, callerCanLoad: Bool = false, lookUp: () -> Value?) -> LocalRead<Value> {
        guard !replicator.resumption.withholdsValues(of: cache) else { return .refused }
        let admission = replicator.access(to: hash).admit(isOwner: routing.isOwned(hash))
        guard admission == .admitted else {
            return admission == .takingOver ? .takingOver : .refused
        }
        if let value = lookUp() {
            recordRead(hash)
            return .found(value)
        }
        if callerCanLoad || cache.hasDataSource {
            return .needsLoad
        }
        // Check again, because the slot may have been handed off and released during the lookup. The miss would then be false.
        return replicator.isServing(hash) ? .absent : .refused
    }

    /// Returns why this peer has refused to resolve a miss.
    package func missRefusalReason(for key: HashedKey) -> RefusalReason? {
        if let reason = replicator.refusalReason(for: key.hash) {
            return reason
        }
        return cache.requiresTier ? .tierUnavailable : nil
    }

    package func storedValue(_ key: HashedKey, sizes: CacheEntries.Sizes = .all) -> FoundValue? {
        guard let found = entries.storedValue(key, sizes: sizes) else { return nil }
        keyLoader.refreshIfDue(key, found)
        return found
    }

    /// Records a read. Reads are reported to the replicas, so that they do not evict the key (`protocol.md, "Isolation of caches"`).
    func recordRead(_ hash: UInt64) {
        if cache.copies > 1 {
            recentReads.record(cache.id(hash))
        }
        statistics.auditSampler?.recordRead(hash)
    }

    /// Counts a read of a value without copying it. Returns the value's stamp, or `nil` if this peer does not serve a fresh value.
    func touch(_ key: KeyView, _ routing: Routing) -> Stamp? {
        let outcome = read(key.hash, routing) {
            var found: EntryInfo?
            _ = entries.visitStored(key, upTo: 0) { info, _ in found = info }
            return found
        }
        guard case .found(let info) = outcome else { return nil }
        if keyLoader.isRefreshDue(key.hash, info) {
            keyLoader.refresh(HashedKey(bytes: Array(key.bytes), hash: key.hash), above: info.stamp)
        }
        return info.stamp
    }
}
