/// Resolves a miss in a primary-backup cache, in which the key's owner stores a loaded value and sends it to the replicas.
final class PrimaryBackupResolver: MissResolver {
    /// The result of a read-through. Unlike in a ``ReadThrough``, a value that was found has already been offered to the store.
    enum TierResult {
        case found(FoundValue)
        case miss
        /// The caller continues as if the key had no value, although the tier may have a record.
        case skipped
        /// The tier has not answered, and the cache requires it. The owner refuses the request, so that the caller retries and then throws.
        case unavailable

        var isMiss: Bool {
            guard case .miss = self else { return false }
            return true
        }
    }

    private let cluster: Cluster
    private let cache: CacheDescriptor
    private let store: ByteStore
    private let replicator: Replicator
    private let replication: ReplicationTracker
    private let backingStore: (any BackingStore)?
    private let loads: SingleFlight
    private let entries: CacheEntries
    private let statistics: CacheStatistics
    private let nearCache: NearEntries
    private let replicaWriter: ReplicaWriter
    private let sourceLoader: SourceLoader

    init(
        definition: CacheDefinition,
        services: PeerServices,
        local: LocalLayer,
        loads: SingleFlight,
        replicaWriter: ReplicaWriter,
        sourceLoader: SourceLoader
    ) {
        cluster = local.cluster
        cache = local.descriptor
        store = services.store
        replicator = services.replicator
        replication = services.writes.replication
        backingStore = definition.backingStore
        self.loads = loads
        entries = local.entries
        statistics = local.statistics
        nearCache = local.nearCache
        self.replicaWriter = replicaWriter
        self.sourceLoader = sourceLoader
    }

    /// Resolves a miss for all waiters. It checks for a cached absence, then tries the local store, the tier, and finally the loader. The
    /// loader's result is stored and replicated.
    func findOrLoad(_ key: HashedKey, lease: LoadToken) async -> LoadResult {
        let mayServeAbsence = cache.mayServeStale || loads.canGrantLease(lease.stamp)
        if mayServeAbsence, isLocalReplicaUsable(key.hash), let ttl = entries.cachedAbsenceTTL(key) {
            return .absent(ttl: ttl)
        }
        // Check the store again, because an earlier load may have finished since the reader missed. If the key has moved to another owner,
        // carry on with the load. The waiters still get the result, but `fill` does not store it.
        if replicator.isServing(key.hash), let found = entries.storedValue(key), found.stamp > lease.replaced {
            return .value(found)
        }

        let canLoad = sourceLoader.canLoad(lease.stamp)
        guard replicator.isServing(key.hash) || canLoad else { return .notServing }
        let tierResult = await readThrough(key, lease, callerCanLoad: canLoad)
        if case .found(let found) = tierResult {
            return .value(found)
        }

        let old = isLocalReplicaUsable(key.hash) ? entries.storedValue(key, orExpired: true) : nil
        let oldStamp = old?.stamp ?? .zero
        var isAmended = false
        let result = await sourceLoader.loadFromSource(key, lease: lease, replacing: old) { content in
            let log = store.tagLog
            if let amendment = Amendment(content, of: oldStamp, lease: lease.stamp, discardedClock: log.discardedClock(in: cache.index)) {
                isAmended = true
                guard key.withView(entries.storedInfo)?.stamp == oldStamp else { return false }
                let backdated = LoadToken(stamp: amendment.stamp, placement: lease.placement)
                return fill(amendment.content, to: key, backdated, writesBehind: false)
            }
            let isAlreadyAbsentFromTier = tierResult.isMiss && content.isRemoval
            return fill(content, to: key, lease, writesBehind: !isAlreadyAbsentFromTier)
        }
        if isAmended {
            // The load's result has the lease's stamp, which must not reach a near cache.
            guard let stored = entries.storedValue(key, orExpired: true) else { return .absent(ttl: .zero) }
            return .value(stored)
        }
        if let result {
            // If the result was not stored, near caches may still have an older value that this peer has dropped or evicted.
            if key.withView(entries.storedInfo) == nil {
                nearCache.invalidateNearEntries(of: key, below: lease.stamp, includesReplicas: false)
            }
            return result
        }
        // The cache has no loader, and no caller that can load the key is still waiting. If the slot has moved, do not report a miss,
        // because the new owner may have a value. Otherwise, check the store once more, in case the key was written meanwhile.
        guard replicator.isServing(key.hash) else { return .notServing }
        if let found = entries.storedValue(key) {
            return .value(found)
        }
        if case .unavailable = tierResult {
            return .notServing
        }
        return .absent()
    }

    /// Whether this peer's copy of the key's slot is in sync, as the owner or as a replica.
    func isLocalReplicaUsable(_ hash: UInt64) -> Bool {
        let access = replicator.access(to: hash)
        let isReplica = cluster.routing.isReplica(Slot(hash: hash), copies: cache.copies)
        return access.isReadable(isReplica: isReplica) && !replicator.resumption.withholdsValues(of: cache)
    }

    func cachedFallback(_ key: HashedKey, known: Stamp) -> LoadResult? {
        isLocalReplicaUsable(key.hash) ? entries.cachedResult(key) : nil
    }

    func hasSlot(_ hash: UInt64) -> Bool {
        replicator.hasReplica(Slot(hash: hash))
    }

    /// Stores and replicates a result from the loader or the tier. Returns `false` if a newer write or placement has superseded it.
    private func fill(_ content: Content, to key: HashedKey, _ lease: LoadToken, writesBehind: Bool) -> Bool {
        guard replicator.access(to: key.hash).mayFill(loadedUnder: lease.placement, current: cluster.routing.digest) else {
            return false
        }
        let replacesValue = key.withView(entries.storedInfo)?.isTombstone == false
        let result = key.withView { key in
            content.withView { content in apply(content, to: key, stamp: lease.stamp) }
        }
        // A removal succeeds even if its tombstone was dropped, because the eviction watermark still rejects older writes.
        let isDroppedRemoval = content.isRemoval && result == .discarded
        guard result == .stored || isDroppedRemoval else {
            statistics.counters.add(.fillsForgotten)
            return false
        }
        replicate(content, to: key, stamp: lease.stamp, replacesValue: replacesValue)
        if writesBehind {
            backingStore?.writeBehind(OwnedKey(key, of: cache), hash: key.hash, lease.stamp)
        }
        return true
    }

    /// Invalidates the near caches and sends a stored result to the replicas. No call waits for either.
    private func replicate(_ content: Content, to key: HashedKey, stamp: Stamp, replacesValue: Bool) {
        let others = replicaWriter.otherReplicas(key.hash)
        let outdated = nearCache.nearInvalidationStamp(key.hash, stamp)
        // A replica that reads its own copies must learn when the new value has arrived.
        if replacesValue, !nearCache.subscribers.isEmpty {
            let bufferIndex = replication.beginWrite()
            nearCache.invalidateNearEntries(of: key, below: outdated)
            replicaWriter.sendTracked(content, of: key, stamp: stamp, to: others, bufferIndex: bufferIndex)
            return
        }
        // Near caches may still have an older value, even if this peer has evicted its own copy.
        nearCache.invalidateNearEntries(of: key, below: outdated, includesReplicas: false)
        // The copies leave at once if a replica could otherwise serve an older value.
        let timing: WriteTiming = replacesValue || content.isRemoval || content.large != nil ? .immediate : .deferrable
        replicaWriter.send(content, of: key, stamp: stamp, to: others, timing: timing)
    }

    /// Stores content, but skips a value with an outdated source version. No replica receives that value, so no watermark is raised.
    private func apply(_ content: ContentView, to key: KeyView, stamp: Stamp) -> WriteResult {
        if case .value(let value, _, _, _) = content {
            let version = store.sourceVersion(value, cache.index)
            if version != 0, !store.wouldAccept(cache.id(key.hash), key.bytes.bytes, stamp: stamp, version: version) {
                return .superseded
            }
        }
        return entries.apply(content, to: key, stamp: stamp)
    }

    /// Looks up a key in the backing store, and caches a hit as if it had been loaded.
    func readThrough(_ key: HashedKey, _ lease: LoadToken, callerCanLoad: Bool) async -> TierResult {
        // A refresh skips the backing store, which would only return the value that is being replaced.
        guard let backingStore, lease.replaced == .zero else { return .skipped }
        // The tier's value may be older than a peer in doubt allows. Other caches still read it, because it may be the only copy
        // of a written value, which a load would replace.
        if cluster.isInDoubt, cache.isReloadable {
            return .skipped
        }
        let unanswered: TierResult = cache.requiresTier ? .unavailable : .skipped
        guard replicator.isServing(key.hash) else { return unanswered }
        let canReload = callerCanLoad || cache.isReloadable
        switch await backingStore.readThrough(key, of: cache, entries, statistics, stamp: lease.stamp, canReload: canReload) {
        case .found(var found, let ttl):
            // The value is stored with the lease's stamp, so that a write or removal during the lookup wins.
            found.isCacheable = fill(.value(found.bytes, ttl: ttl, isFill: true), to: key, lease, writesBehind: false)
            return .found(found)
        case .miss:
            return .miss
        case .unusable:
            return .skipped
        case .unknown:
            return unanswered
        }
    }
}
