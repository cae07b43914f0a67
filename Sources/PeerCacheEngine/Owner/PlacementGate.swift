/// Keeps the keys of primary-backup caches from moving to another owner while they are locked.
///
/// A new owner serves a slot only after the previous owner has adopted the new placement. A peer closes this gate before it adopts a
/// placement. While the gate is closed, the peer grants no new locks and waits for existing locks to be released or to expire. Locks expire
/// sooner than usual during this wait. Otherwise, one large transaction could delay all takeovers for a long time.
package final class PlacementGate: Sendable {
    /// How long a closed gate waits for locks.
    package struct Timeouts {
        /// A transaction's locks expire if it goes this long without releasing a lock at this peer.
        package var idle = TimeSpan.seconds(2)
        /// All locks expire after this time, which is well below the default `handOverTimeout`.
        package var total = TimeSpan.seconds(5)
    }

    /// The number of keys that a transaction has locked at this peer, and when that number last changed.
    private struct Progress {
        let keyCount: Int
        let changedAt: MonotonicTime
    }

    private static let checkInterval = TimeSpan.milliseconds(100)
    private static let pollInterval = Duration.milliseconds(1)

    private struct State {
        var isClosed = false
        /// The cluster's clock reading at the end of the last placement change.
        var openedAt = ClockReading.zero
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
        let now = clock.nextReading(above: .zero)
        state.withLock { $0 = State(isClosed: false, openedAt: now) }
    }

    private func waitForLocks() async {
        let timeouts = timeouts.withLock { $0 }
        let closedAt = ClusterClock.monotonicNow
        var progress: [UInt64: Progress] = [:]
        var nextCheck = closedAt
        while !Task.isCancelled {
            // Do not wait for locks in strict caches. Their quorum writes cannot finish until the peers have adopted the placement.
            let queues = caches.primaryBackupUpdateQueues.filter(\.hasLocksExactly)
            if queues.isEmpty {
                return
            }
            let now = ClusterClock.monotonicNow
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
                nextCheck = ClusterClock.monotonicNow + Self.checkInterval
            }
            try? await ClusterClock.sleep(for: Self.pollInterval)
        }
    }

    /// Releases the locks of transactions that have been idle for `timeout`. Returns the value to pass as `previous` in the next call.
    private func expireIdleLocks(
        in queues: [UpdateQueue],
        after timeout: TimeSpan,
        _ previous: [UInt64: Progress],
        now: MonotonicTime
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
