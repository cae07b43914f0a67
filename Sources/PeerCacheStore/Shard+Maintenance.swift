internal import PeerCacheCore

extension Shard {
    /// The work that one step of background maintenance has done.
    struct SweepProgress: Sendable {
        var dropped = 0
        var examined = 0
        var bytes = 0
        /// The number of pages returned to the pool.
        var pages = 0
        /// Whether the shard has finished expiring or clearing entries.
        var isComplete = false
    }

    mutating func expire(now: Tick, dropsMax: Int, scanMax: Int) -> SweepProgress {
        var slice = SweepProgress()
        var scansLeft = scanMax
        self.now = now
        while slice.dropped < dropsMax {
            guard case .due(let handle) = wheel.next(now: now, scansLeft: &scansLeft, entries) else {
                slice.isComplete = scansLeft > 0
                break
            }
            drop(handle, .due)
            slice.dropped += 1
        }
        if slice.dropped > 0 {
            publishAge()
        }
        return slice
    }

    /// Starts a new pass of ``dropCleared(scanMax:bytesMax:)``.
    mutating func startClearing() {
        clearingHash = index.hashes.lowerBound
    }

    /// Drops cleared entries, one index block at a time, resuming where the last call stopped. The pass may skip entries that are inserted
    /// while it runs. Those entries are newer than the clear that started the pass, because the store rejects older writes.
    mutating func dropCleared(scanMax: Int, bytesMax: Int) -> SweepProgress {
        var slice = SweepProgress()
        while clearingHash < index.hashes.upperBound, slice.examined < scanMax, slice.bytes < bytesMax {
            let hash = UInt32(truncatingIfNeeded: clearingHash)
            let location = index.location(hash)
            clearingHash = index.end(of: location, hash)
            index.withHandles(in: location.word) { handles in
                slice.examined += handles.count
                for handle in handles where isCleared(entries[handle]) {
                    slice.bytes += charge(entries[handle])
                    slice.dropped += 1
                    drop(handle, .cleared)
                }
            }
        }
        slice.isComplete = clearingHash >= index.hashes.upperBound
        if slice.dropped > 0 {
            publishAge()
        }
        return slice
    }

    /// Drops the oldest tombstones while the tombstones of all shards exceed their share of the limit.
    mutating func collectTombstones(dropsMax: Int) -> SweepProgress {
        var slice = SweepProgress()
        while slice.dropped < dropsMax, tombstones.back != 0, shared.budget.pointee.hasTooManyTombstones {
            slice.bytes += charge(entries[tombstones.back])
            drop(tombstones.back, .collected)
            slice.dropped += 1
        }
        return slice
    }
}
