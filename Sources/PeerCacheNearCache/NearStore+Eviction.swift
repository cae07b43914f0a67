package import PeerCacheCore
internal import Synchronization

/// Keeps the near cache within its limits. An insertion reserves capacity before it adds a record, and evicts if there is none.
extension NearStore {
    /// One entry may take at most `costMax / entryCostDivisor`. This cap keeps one insertion from emptying the store.
    private static let entryCostDivisor = 8
    /// The store is nearly full when it has only this part of its limit left.
    private static let nearlyFullDivisor = 8
    /// A resize retires its entries in small batches, because an event loop may have to destroy a whole batch.
    private static let evictionsPerRetirement = 256

    func isWithinEntryLimit(_ charge: Int) -> Bool {
        guard limits.entriesMax > 0 else { return false }
        return charge <= UInt32.max && charge <= limits.costMax / Self.entryCostDivisor
    }

    /// The total cost that the entries may have at present.
    package var currentCostMax: Int { costLimit.load(ordering: .relaxed) }

    package var isNearlyFull: Bool {
        let limit = currentCostMax
        return limit - cost.load(ordering: .relaxed) < limit / Self.nearlyFullDivisor
    }

    /// Changes the limit on the total cost, and evicts the excess. The limit falls only as fast as entries are evicted, so that no
    /// insertion has to evict the rest.
    /// - Parameter evictionsMax: If the excess is larger, a later call must continue.
    package func resize(toCost target: Int, now: MonotonicTime, evictionsMax: Int) {
        var unlinked = NearRetired()
        var evictedCount = 0
        while true {
            let currentCost = cost.load(ordering: .relaxed)
            costLimit.store(max(target, currentCost), ordering: .relaxed)
            guard currentCost > target, evictedCount < evictionsMax else { break }
            guard evictFromAnyShard(forFrequency: .max, now: now, unlinked: &unlinked) else { break }
            evictedCount += 1
            if evictedCount.isMultiple(of: Self.evictionsPerRetirement) {
                retire(unlinked, mayWait: false)
                unlinked = NearRetired()
            }
        }
        retire(unlinked, mayWait: false)
    }

    /// Reserves capacity for one entry under both limits, or reserves nothing.
    func reserve(_ charge: Int) -> Bool {
        guard Self.add(1, to: entries, max: limits.entriesMax) else { return false }
        if Self.add(charge, to: cost, max: costLimit.load(ordering: .relaxed)) {
            return true
        }
        entries.subtract(1, ordering: .relaxed)
        return false
    }

    private static func add(_ amount: Int, to total: borrowing Atomic<Int>, max limit: Int) -> Bool {
        var seen = total.load(ordering: .relaxed)
        while true {
            guard amount <= limit - seen else { return false }
            let (exchanged, original) = total.weakCompareExchange(expected: seen, desired: seen + amount, ordering: .relaxed)
            if exchanged {
                return true
            }
            seen = original
        }
    }

    /// Returns whether a shard has at least the average number of entries. If it has fewer, an insertion evicts from another shard. That
    /// keeps the shards balanced, and lets the store work even if it has fewer entries than shards.
    func hasAtLeastAverageCount(_ shard: NearShard) -> Bool {
        shard.count > 0 && (shard.count << shardBits) >= entries.load(ordering: .relaxed)
    }

    /// Removes a record and releases its capacity. The caller must hold the shard's lock.
    func remove(_ position: Int, from shard: NearShard, unlinked: inout NearRetired) {
        shard.remove(position, unlinked: &unlinked)
        if let removed = unlinked.records.last {
            releaseCapacity(removed)
        }
    }

    /// Evicts one entry. The caller must hold the shard's lock.
    func evict(
        from shard: NearShard,
        forFrequency frequency: UInt8,
        now: MonotonicTime,
        unlinked: inout NearRetired
    ) -> NearShard.Eviction {
        let eviction = shard.evict(
            forFrequency: frequency,
            isCurrent: { isCurrent($0, now: now) },
            unlinked: &unlinked
        )
        if eviction == .evicted, let evicted = unlinked.records.last {
            releaseCapacity(evicted)
        }
        return eviction
    }

    /// Evicts one entry from the next non-empty shard, round-robin. Returns `false` if all shards are empty, or if the candidates for
    /// eviction are used more often than the new entry. The caller must not hold any shard's lock.
    func evictFromAnyShard(forFrequency frequency: UInt8, now: MonotonicTime, unlinked: inout NearRetired) -> Bool {
        for _ in 0..<shardCount {
            let cursor = nextVictimShard.wrappingAdd(1, ordering: .relaxed).oldValue
            let shard = shard(at: cursor & (shardCount - 1))
            shard.lock.lock()
            let eviction = evict(from: shard, forFrequency: frequency, now: now, unlinked: &unlinked)
            shard.lock.unlock()
            if eviction != .empty {
                return eviction == .evicted
            }
        }
        return false
    }

    func releaseCapacity(_ record: NearRecord) {
        entries.subtract(1, ordering: .relaxed)
        cost.subtract(record.cost, ordering: .relaxed)
    }
}
