internal import Dispatch
internal import PeerCacheCore

#if canImport(Glibc)
internal import Glibc
#elseif canImport(Musl)
internal import Musl
#elseif canImport(Darwin)
internal import Darwin
#endif

/// Wakes all periodic tasks of the process from one sleeping thread. A ``SystemTimer`` for each task would wake other threads whenever it
/// is set, fires or is released.
///
/// The thread is released once a tick has passed without a waiting task.
final class SystemTicker: Sendable {
    static let shared = SystemTicker()

    /// A serial queue gets a thread of its own, so it neither needs nor blocks the application's pool.
    private let queue = DispatchQueue(label: "peercache.ticks")
    private let ticks = ChangeSignal()
    /// The latest tick that a task has waited for, or `nil` if the thread is not running.
    private let lastAwaitedTick = Lock<MonotonicTime?>(nil)

    var isRunning: Bool { lastAwaitedTick.withLock { $0 != nil } }

    /// Returns at the given tick, or when the task is cancelled.
    func wait(for tick: MonotonicTime) async {
        let previous = lastAwaitedTick.withLock { last in
            let latest = max(last ?? tick, tick)
            return exchange(&last, with: latest)
        }
        if previous == nil {
            queue.async { self.run() }
        }
        await ticks.wait { ClusterClock.monotonicNow >= tick }
    }

    private func run() {
        while true {
            let now = ClusterClock.monotonicNow
            // Notify even when stopping, because this thread may have been paused for longer than a tick.
            let hasStopped = stopIfUnused(now: now)
            ticks.notify()
            if hasStopped {
                return
            }
            block(until: ClusterClock.nextTick(after: now))
        }
    }

    private func stopIfUnused(now: MonotonicTime) -> Bool {
        lastAwaitedTick.withLock { last in
            if let tick = last, now >= tick + ClusterClock.tickInterval {
                last = nil
            }
            return last == nil
        }
    }

    /// A signal can end the sleep early. That is harmless, because the waiting tasks check the time.
    private func block(until tick: MonotonicTime) {
        let remaining = max(.zero, tick - ClusterClock.monotonicNow)
        var time = timespec(tv_sec: 0, tv_nsec: Int(remaining.nanoseconds))
        nanosleep(&time, nil)
    }
}
