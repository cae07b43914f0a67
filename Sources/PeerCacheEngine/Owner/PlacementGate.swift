/// Keeps the keys of primary-backup caches from moving to another owner while they are locked.
///
/// A new owner serves a slot only after the previous owner has adopted the new placement. A peer closes this gate before it adopts a
/// placement. While the gate is closed, the peer grants no new locks and waits for existing locks to be released or to expire. Locks expire
/// sooner than usual during this wait. Otherwise, one large transaction could delay all takeovers for a long time.
package final class PlacementGate: Sendable {
    /// How long a closed gate waits for locks, in nanoseconds.
    package struct Timeouts {
        /// A transaction's locks expire if it goes this long without releasing a lock at this peer.
        package var idle: Int64 = 2_000_000_000
        /// All locks expire after this time, which is well below the default `handOverTimeout`.
        var total: Int64 = 5_000_000_000
    }

    /// The number of keys that a transaction has locked at this peer, and when that number last changed.
    private struct Progress {
        let keyCount: Int
        let changedAt: Int64
    }

    private static let checkIntervalNanoseconds: Int64 = 100_000_000

    private struct State {
        var isClosed = false
        /// The cluster's clock reading at the end of the last placement change.
        var openedAt: UInt64 = 0
    }

    private let state = Lock(State())
    /// Only tests change the timeouts.
    package let timeouts = Lock(Timeouts())
    private let clock: ClusterClock
    private let caches: CacheRegistry

    init(clock: ClusterClock, caches: CacheRegistry) {
        self.clock = clock
        self.caches = caches
    }

    /// Check this after locking a key. If the gate closes concurrently, either this returns `true` or ``whileClosed(_:)`` sees the lock.
    package var isClosed: Bool { state.withLock { $0.isClosed } }

    /// Whether the placement is changing, or has changed after `stamp` was created.
    package func hasChanged(since stamp: Stamp) -> Bool {
        state.withLock { $0.isClosed || $0.openedAt > stamp.clock }
    }

    /// Waits until no key is locked at this peer or the task is cancelled, and then calls `adopt`. Only one task may call this at a time.
    func whileClosed(_ adopt: () -> Void) async {
        state.withLock { $0.isClosed = true }
        await waitForLocks()
        adopt()
        let now = clock.nextReading(above: 0)
        state.withLock { $0 = State(isClosed: false, openedAt: now) }
    }

    private func waitForLocks() async {
        let timeouts = timeouts.withLock { $0 }
        let closedAt = ClusterClock.monotonicNanoseconds
        var progress: [UInt64: Progress] = [:]
        var nextCheck = closedAt
        while !Task.isCancelled {
            // Do not wait for locks in strict caches. Their quorum writes cannot finish until the peers have adopted the placement.
            let queues = caches.primaryBackupUpdateQueues.filter(\.hasLocksExactly)
            if queues.isEmpty {
                return
            }
            let now = ClusterClock.monotonicNanoseconds
            if now - closedAt >= timeouts.total {
                for queue in queues {
                    for (key, token) in queue.locks {
                        queue.release(key, token)
                    }
                }
                return
            }
            if now >= nextCheck {
                progress = expireIdleLocks(in: queues, after: timeouts.idle, progress, now: now)
                nextCheck = ClusterClock.monotonicNanoseconds + Self.checkIntervalNanoseconds
            }
            try? await ClusterClock.sleep(for: .milliseconds(1))
        }
    }

    /// Releases the locks of transactions that have been idle for `timeout`. Returns the value to pass as `previous` in the next call.
    private func expireIdleLocks(
        in queues: [UpdateQueue],
        after timeout: Int64,
        _ previous: [UInt64: Progress],
        now: Int64
    ) -> [UInt64: Progress] {
        let locks = queues.flatMap { queue in
            queue.locks.map { lock in (queue: queue, key: lock.key, token: lock.token) }
        }
        var current: [UInt64: Progress] = [:]
        for (token, tokenLocks) in Dictionary(grouping: locks, by: { $0.token }) {
            var progress = Progress(keyCount: tokenLocks.count, changedAt: now)
            if let earlier = previous[token], earlier.keyCount == tokenLocks.count {
                progress = earlier
            }
            current[token] = progress
            if now - progress.changedAt >= timeout {
                for lock in tokenLocks {
                    lock.queue.release(lock.key, token)
                }
            }
        }
        return current
    }
}
