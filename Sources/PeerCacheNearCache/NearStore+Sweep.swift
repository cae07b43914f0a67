package import PeerCacheCore
internal import Synchronization

extension NearStore {
    private static let sweptEntriesPerLock = 256
    /// A pass starts this long after the earliest deadline, so that a stream of deadlines does not keep the sweep running.
    private static let sweepDelay = TimeSpan.seconds(1)

    /// The results of sweeping a part of one shard.
    private struct Slice {
        var unlinked = NearRetired()
        var suspended: [SuspendedEntry] = []
        var examinedCount = 0
        var earliestDeadline = MonotonicTime.distantFuture
        var isAtEnd = false
    }

    /// Returns whether ``sweep(now:entriesMax:onSuspension:)`` may find anything to do. This takes no lock.
    package func isSweepDue(now: MonotonicTime) -> Bool {
        unsweptShards.load(ordering: .relaxed) > 0 || sweepDueAt.load(ordering: .relaxed) <= now
    }

    /// Makes a new pass due immediately. Call this after invalidating entries without removing them.
    func requestSweep() {
        _ = sweepDueAt.exchange(.zero, ordering: .releasing)
    }

    func scheduleSweep(after deadline: MonotonicTime) {
        let dueAt = deadline + Self.sweepDelay
        var seen = sweepDueAt.load(ordering: .relaxed)
        while dueAt < seen {
            seen = sweepDueAt.compareExchange(expected: seen, desired: dueAt, ordering: .relaxed).original
        }
    }

    /// Examines the next `entriesMax` entries. It drops those that are cleared or past their deadline, and suspends those that are possibly
    /// stale. Each call resumes where the previous one stopped, and ends with the current pass at the latest.
    /// - Parameter onSuspension: Receives each newly suspended entry, outside the locks. It must see to it that the entry is resumed or
    ///   discarded.
    /// - Returns: The number of dropped entries.
    /// - Complexity: O(`entriesMax`). The lock is released after at most 256 entries.
    @discardableResult
    package func sweep(now: MonotonicTime, entriesMax: Int, onSuspension: (SuspendedEntry) -> Void) -> Int {
        if unsweptShards.load(ordering: .relaxed) <= 0 {
            unsweptShards.store(shardCount, ordering: .relaxed)
            // The new pass sees every earlier change and deadline.
            _ = sweepDueAt.exchange(.distantFuture, ordering: .acquiring)
        }
        var budget = entriesMax
        var dropped = 0
        while budget > 0, unsweptShards.load(ordering: .relaxed) > 0 {
            let index = sweepShard.load(ordering: .relaxed)
            let shard = shard(at: index & (shardCount - 1))
            let slice = sweep(shard, now: now, entriesMax: min(budget, Self.sweptEntriesPerLock))
            dropped += slice.unlinked.records.count
            budget -= slice.examinedCount
            retire(slice.unlinked)
            slice.suspended.forEach(onSuspension)
            scheduleSweep(after: slice.earliestDeadline)
            guard slice.isAtEnd else { continue }
            // A concurrent sweep may already have advanced the cursor.
            let hasAdvanced = sweepShard.compareExchange(expected: index, desired: index &+ 1, ordering: .relaxed).exchanged
            if hasAdvanced {
                unsweptShards.subtract(1, ordering: .relaxed)
            }
        }
        return dropped
    }

    private func sweep(_ shard: NearShard, now: MonotonicTime, entriesMax: Int) -> Slice {
        var slice = Slice()
        shard.lock.lock()
        defer { shard.lock.unlock() }
        while slice.examinedCount < entriesMax {
            guard let position = shard.nextSweepPosition() else {
                slice.isAtEnd = true
                break
            }
            slice.examinedCount += 1
            let record = shard.record(position)
            guard record.deadline > now, record.clock > clearWatermark(record.cache) else {
                remove(position, from: shard, unlinked: &slice.unlinked)
                continue
            }
            slice.earliestDeadline = min(slice.earliestDeadline, record.deadline)
            if hasOldEpoch(record), !record.isSuspended {
                shard.table.setLifetime(NearRecord.Lifetime(epoch: record.epoch, expires: Self.suspendedExpiry), at: position)
                slice.suspended.append(SuspendedEntry(hash: record.hash, cache: record.cache, key: record.key, stamp: record.stamp))
            }
        }
        return slice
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
