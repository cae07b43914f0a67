internal import PeerCacheCore

extension Shard {
    /// The work that one step of background maintenance has done.
    struct Slice: Sendable {
        var dropped = 0
        var looks = 0
        /// The total size of the dropped entries.
        var bytes = 0
        /// The number of pages returned to the pool.
        var pages = 0
        /// Whether the shard has finished expiring or clearing entries.
        var isComplete = false
    }

    /// Drops entries that have expired at `now`.
    mutating func expire(now: Tick, dropsMax: Int, looksMax: Int) -> Slice {
        var slice = Slice()
        var scansLeft = looksMax
        self.now = now
        while slice.dropped < dropsMax {
            guard case .due(let handle) = wheel.next(now: now, looks: &scansLeft, entries) else {
                slice.isComplete = scansLeft > 0
                break
            }
            drop(handle, .due)
            slice.dropped += 1
        }
        if slice.dropped > 0 { publishAge() }
        return slice
    }

    /// Starts a new pass of ``dropCleared(looksMax:bytesMax:)``.
    mutating func startClearing() { clearingHash = index.hashes.lowerBound }

    /// Drops entries at or below their cache's watermark, one index block at a time, resuming where the last call stopped. Entries that are
    /// inserted during the pass need no check, because they are above the watermarks that applied when it began.
    mutating func dropCleared(looksMax: Int, bytesMax: Int) -> Slice {
        var slice = Slice()
        while clearingHash < index.hashes.upperBound, slice.looks < looksMax, slice.bytes < bytesMax {
            let hash = UInt32(truncatingIfNeeded: clearingHash), place = index.place(hash)
            clearingHash = index.end(of: place, hash)
            index.withHandles(in: place.word) { handles in
                slice.looks += handles.count
                for handle in handles where isCleared(entries[handle]) {
                    slice.bytes += charge(entries[handle])
                    slice.dropped += 1
                    drop(handle, .cleared)
                }
            }
        }
        slice.isComplete = clearingHash >= index.hashes.upperBound
        if slice.dropped > 0 { publishAge() }
        return slice
    }

    /// Drops the oldest tombstones while the tombstones of all shards exceed their share of the limit.
    mutating func collectTombstones(dropsMax: Int) -> Slice {
        var slice = Slice()
        while slice.dropped < dropsMax, tombstones.back != 0, shared.budget.pointee.hasTooManyTombstones {
            slice.bytes += charge(entries[tombstones.back])
            drop(tombstones.back, .collected)
            slice.dropped += 1
        }
        return slice
    }
}
