/// Checks the cache-only values against the tier when this peer's minority resumes (`protocol.md, "Ownership lease"`).
///
/// A value is dropped only if the tier has a later change, because this may be its last copy. Dropping leaves no tombstone and raises no
/// watermark, so it cannot reach the tier, another region or the majority. The ``Replicator`` calls this class.
final class Resumption: Sendable {
    /// The progress of the comparison with the tier.
    private enum Phase {
        /// No value is withheld.
        case idle
        /// The first attempt has not ended. The minority serves no slot meanwhile.
        case comparing
        /// The tier has not answered. The minority serves, except for the caches that require the tier.
        case awaitingTier
    }

    private struct State {
        var phase = Phase.idle
        var task: UInt64?
        /// Counts the changes of phase, so that the result of a cancelled attempt is ignored.
        var generation: UInt64 = 0
    }

    /// One read from the tier covers values of about this total size, so that it can finish within the tier's timeout.
    private static let batchBytesMax = 256 << 10

    private let cluster: Cluster
    private let store: ByteStore
    private let caches: CacheRegistry
    private let coherence: NearCoherence
    private let state = Lock(State())
    /// Whether the phase is not `idle`. Requests read this without a lock.
    private let isUnfinished = Atomic(false)

    init(cluster: Cluster, store: ByteStore, caches: CacheRegistry, coherence: NearCoherence) {
        self.cluster = cluster
        self.store = store
        self.caches = caches
        self.coherence = coherence
    }

    var delaysTakeover: Bool { state.withLock { $0.phase == .comparing } }

    /// Whether the owner must refuse to read a cache, because only the tier can tell whether its values have been removed.
    func withholdsValues(of cache: CacheDescriptor) -> Bool {
        isUnfinished.load(ordering: .acquiring) && cache.requiresTier
    }

    var withheldCacheNames: [[UInt8]] {
        guard isUnfinished.load(ordering: .acquiring) else { return [] }
        return cachesToCompare.filter { $0.descriptor.requiresTier }.map(\.descriptor.nameBytes)
    }

    /// Call this before the lease becomes valid again.
    func begin() {
        let phase: Phase = cachesToCompare.isEmpty ? .idle : .comparing
        state.withLock { enter(phase, &$0) }
    }

    /// Stops the comparison, because this peer has emptied its store.
    func cancel() {
        state.withLock { enter(.idle, &$0) }
    }

    /// Starts an attempt to compare the values with the tier, if one is needed.
    func tick() {
        state.withLock { state in
            guard state.phase != .idle, state.task == nil else { return }
            let generation = state.generation
            state.task = cluster.tasks.start { await self.attemptComparison(in: generation) }
        }
    }

    private func enter(_ phase: Phase, _ state: inout State) {
        if let task = state.task.take() {
            cluster.tasks.cancel(task)
        }
        state.phase = phase
        state.generation += 1
        isUnfinished.store(phase != .idle, ordering: .releasing)
    }

    // MARK: Comparing with the tier

    private var cachesToCompare: [UntypedCache] {
        caches.all.filter { cache in
            guard cache.descriptor.failure == nil, !cache.descriptor.isStrict else { return false }
            return cache.descriptor.hasBackingStore && !cache.descriptor.isReloadable
        }
    }

    private func attemptComparison(in generation: UInt64) async {
        let isComplete = await compareAllCaches()
        if isComplete {
            coherence.near.removeAll()
            coherence.invalidateAll()
        }
        state.withLock { state in
            guard state.generation == generation else { return }
            state.task = nil
            enter(isComplete ? .idle : .awaitingTier, &state)
        }
    }

    /// Returns whether the tier has answered for every value.
    private func compareAllCaches() async -> Bool {
        for cache in cachesToCompare where store.usage(of: cache.index).entries > 0 {
            guard await compare(cache) else { return false }
        }
        return true
    }

    private func compare(_ cache: UntypedCache) async -> Bool {
        var batch: [Outbox.Change] = []
        var byteCount = 0
        for slot in Slot.all {
            for value in values(of: cache.index, in: slot) {
                let key = cache.descriptor.key(value.key)
                batch.append(Outbox.Change(key: OwnedKey(key, of: cache.descriptor), hash: key.hash, stamp: value.info.stamp))
                byteCount += value.info.valueBytes
                guard batch.count == Outbox.batchMax || byteCount >= Self.batchBytesMax else { continue }
                guard await dropSuperseded(among: batch, of: cache) else { return false }
                batch = []
                byteCount = 0
            }
        }
        return await dropSuperseded(among: batch, of: cache)
    }

    private func dropSuperseded(among writes: [Outbox.Change], of cache: UntypedCache) async -> Bool {
        guard !writes.isEmpty, let tier = cache.owner.backingStore else { return true }
        guard let superseded = await tier.supersededWrites(among: writes), !Task.isCancelled else { return false }
        for write in superseded {
            write.key.bytes.withUnsafeBytes { store.discard(cache.descriptor.id(write.hash), $0, stamp: write.stamp) }
            cache.nearCache.invalidateNearEntries(of: cache.descriptor.key(write.key.bytes), below: write.stamp.successor)
        }
        return true
    }

    // MARK: Local entries

    private struct Entry {
        let key: [UInt8]
        let info: EntryInfo
    }

    private func values(of cache: CacheIndex, in slot: Slot) -> [Entry] {
        guard !store.isEmpty(slot), let occupied = store.occupiedBuckets(of: slot) else { return [] }
        var found: [Entry] = []
        for bucket in BucketIndex.all(of: slot) where occupied.contains(bucket) {
            _ = store.readBucket(bucket, now: cluster.clock.tick(), withExpired: true, valueBytesMax: { 0 }) { id, key, info, _ in
                if id.cache == cache, info.kind != .removal {
                    found.append(Entry(key: Array(key), info: info))
                }
            }
        }
        return found
    }
}
