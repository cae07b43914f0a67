package import PeerCacheCore
internal import Synchronization

extension NearStore {
    private static let sweptEntriesPerLock = 256

    /// Examines the next `entriesMax` entries, and drops those that are invalid or past their deadline. Returns how many it dropped.
    ///
    /// Each call resumes where the previous one stopped. The sweep misses an entry only if a removal moves the entry behind the cursor.
    /// - Complexity: O(`entriesMax`). The lock is released after at most 256 entries.
    @discardableResult
    package func sweep(now: MonotonicTime, entriesMax: Int) -> Int {
        var budget = entriesMax
        var dropped = 0
        var shardsLeft = shardCount
        while budget > 0, shardsLeft > 0 {
            let index = sweepShard.load(ordering: .relaxed)
            let shard = shard(at: index & (shardCount - 1))
            var unlinked = NearRetired()
            let sliceBudget = min(budget, Self.sweptEntriesPerLock)
            var sliceLeft = sliceBudget

            shard.lock.lock()
            let isAtEnd = shard.sweep(&sliceLeft, isCurrent: { isCurrent($0, now: now) }, unlinked: &unlinked)
            for record in unlinked.records {
                releaseCapacity(record)
            }
            shard.lock.unlock()

            dropped += unlinked.records.count
            retire(unlinked)
            budget -= sliceBudget - sliceLeft
            if isAtEnd {
                shardsLeft -= 1
                // A concurrent sweep may already have advanced the cursor.
                _ = sweepShard.compareExchange(expected: index, desired: index &+ 1, ordering: .relaxed)
            }
        }
        return dropped
    }

    /// Drops all entries, but keeps the watermarks. Responses still in flight will not be cached.
    /// - Complexity: O(entries), locking one shard at a time.
    package func removeAll() {
        for cache in 0..<UInt16(Self.cachesMax) {
            markPossiblyStale(cache: cache)
        }
        for index in 0..<shardCount {
            let shard = shard(at: index)
            var unlinked = NearRetired()
            shard.lock.lock()
            shard.removeAll(unlinked: &unlinked)
            for record in unlinked.records {
                releaseCapacity(record)
            }
            shard.lock.unlock()
            retire(unlinked)
        }
    }

    /// Resets the store after the peer's clock has moved backwards, in O(entries). Responses still in flight will not be cached.
    package func reset() {
        for index in 0..<shardCount {
            let shard = shard(at: index)
            shard.lock.lock()
            shard.resetWatermarks()
            shard.lock.unlock()
        }
        for cache in 0..<Self.cachesMax {
            clearWatermarks[cache].store(.zero, ordering: .relaxed)
        }
        removeAll()
    }

    /// The current entry count and cost. They are read separately, so they may not match exactly.
    package var usage: Usage { Usage(entries: entries.load(ordering: .relaxed), cost: cost.load(ordering: .relaxed)) }
}
