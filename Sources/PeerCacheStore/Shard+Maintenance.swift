internal import PeerCacheCore

/// The steps of background maintenance. Each does a bounded amount of work, so that the shard's lock is soon released again.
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

    /// Drops up to `dropsMax` expired entries, and examines at most `scanMax` entries of the timer wheel.
    mutating func expire(now: Tick, dropsMax: Int, scanMax: Int) -> SweepProgress {
        var progress = SweepProgress()
        var scansLeft = scanMax
        self.now = now
        while progress.dropped < dropsMax {
            guard case .due(let handle) = wheel.next(now: now, scansLeft: &scansLeft, entries) else {
                // If scans are left, the wheel has stopped because nothing more is due.
                progress.isComplete = scansLeft > 0
                break
            }
            drop(handle, .due)
            progress.dropped += 1
        }
        if progress.dropped > 0 {
            publishAge()
        }
        return progress
    }

    /// Starts a new pass of ``dropCleared(scanMax:bytesMax:)``.
    mutating func startClearing() {
        clearingHash = index.hashes.lowerBound
    }

    /// Drops cleared entries, one index block at a time, resuming where the last call stopped. The pass may skip entries that are inserted
    /// while it runs. Those entries are newer than the clear that started the pass, because the store rejects older writes.
    mutating func dropCleared(scanMax: Int, bytesMax: Int) -> SweepProgress {
        var progress = SweepProgress()
        while clearingHash < index.hashes.upperBound, progress.examined < scanMax, progress.bytes < bytesMax {
            let hash = UInt32(truncatingIfNeeded: clearingHash)
            let location = index.location(hash)
            clearingHash = index.end(of: location, hash)
            index.withHandles(in: location.word) { handles in
                progress.examined += handles.count
                for handle in handles where isCleared(entries[handle]) {
                    progress.bytes += charge(entries[handle])
                    progress.dropped += 1
                    drop(handle, .cleared)
                }
            }
        }
        progress.isComplete = clearingHash >= index.hashes.upperBound
        if progress.dropped > 0 {
            publishAge()
        }
        return progress
    }

    /// Drops the oldest tombstones while the tombstones of all shards exceed their share of the limit.
    mutating func collectTombstones(dropsMax: Int) -> SweepProgress {
        var progress = SweepProgress()
        while progress.dropped < dropsMax, tombstones.back != 0, shared.budget.pointee.hasTooManyTombstones {
            progress.bytes += charge(entries[tombstones.back])
            drop(tombstones.back, .collected)
            progress.dropped += 1
        }
        return progress
    }
}
