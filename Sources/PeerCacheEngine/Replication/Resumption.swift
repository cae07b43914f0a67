/// Drops the values that the majority may have changed, when this peer's minority resumes (`protocol.md, "Ownership lease"`).
///
/// Reloadable values are dropped at once. A cache-only value is dropped only if the tier has a later change, because this may be its
/// last copy. Dropping leaves no tombstone and raises no watermark, so it cannot reach the tier, another region or the majority.
/// The ``Replicator`` calls this class.
final class Resumption: Sendable {
    /// The progress of the comparison with the tier.
    private enum Phase {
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

    /// Call this before the lease becomes valid again. Running loads store nothing, because they began under another placement.
    func begin() {
        let reloadable = primaryBackupCaches.filter(Self.isSafeToDrop)
        let indices = Set(reloadable.map(\.index))
        for slot in Slot.all {
            store.release(slot, keepsTombstones: true) { indices.contains($0) }
            dropAbsences(in: slot, of: indices)
        }
        clearNearCaches()

        let phase: Phase = cachesToCompare.isEmpty ? .idle : .comparing
        state.withLock { enter(phase, &$0) }
    }

    /// Stops the comparison, because the majority's values replace this peer's.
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

    // MARK: Choosing the caches

    private var primaryBackupCaches: [UntypedCache] {
        caches.all.filter { $0.descriptor.failure == nil && !$0.descriptor.isStrict }
    }

    private var cachesToCompare: [UntypedCache] {
        primaryBackupCaches.filter { $0.descriptor.hasBackingStore && !Self.isSafeToDrop($0) }
    }

    /// A call of `getOrLoad` does not prove that every value has a source. It is not enough if the cache asks for durable writes.
    private static func isSafeToDrop(_ cache: UntypedCache) -> Bool {
        if cache.descriptor.hasLoader {
            return true
        }
        return cache.sourceLoader.isReloadable && cache.descriptor.ackedBy == 1
    }

    // MARK: Comparing with the tier

    private func attemptComparison(in generation: UInt64) async {
        let isComplete = await compareAllCaches()
        if isComplete {
            clearNearCaches()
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
            let values = entries(in: slot) { index, info in index == cache.index && !info.isTombstone }
            for value in values {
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
        }
        return true
    }

    // MARK: Local entries

    private struct Entry {
        let id: KeyID
        let key: [UInt8]
        let info: EntryInfo
    }

    private func entries(in slot: Slot, where isIncluded: (CacheIndex, EntryInfo) -> Bool) -> [Entry] {
        guard !store.isEmpty(slot), let occupied = store.occupiedBuckets(of: slot) else { return [] }
        var found: [Entry] = []
        for bucket in BucketIndex.all(of: slot) where occupied.contains(bucket) {
            _ = store.readBucket(bucket, now: cluster.clock.tick(), withExpired: true, valueBytesMax: { 0 }) { id, key, info, _ in
                if isIncluded(id.cache, info) {
                    found.append(Entry(id: id, key: Array(key), info: info))
                }
            }
        }
        return found
    }

    /// The store keeps a cached absence as a tombstone, but it is a load's result and can be outdated like a value.
    private func dropAbsences(in slot: Slot, of indices: Set<CacheIndex>) {
        let absences = entries(in: slot) { index, info in info.isAbsence && indices.contains(index) }
        for absence in absences {
            absence.key.withUnsafeBytes { store.discard(absence.id, $0, stamp: absence.info.stamp) }
        }
    }

    private func clearNearCaches() {
        coherence.near.removeAll()
        coherence.invalidateAll()
    }
}
