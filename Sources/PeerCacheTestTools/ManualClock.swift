// Deterministic time and randomness for tests. `ManualClock` advances only on request, and `SeededRandom` produces the same numbers for the
// same seed. The module does not depend on the cache itself, so the tests of lower-level modules can use it. `PeerCacheTesting` re-exports
// `ManualClock` for applications.

package import PeerCacheCore

/// A clock that advances only when a test tells it to. It has a monotonic time and a wall-clock time.
public final class ManualClock: Sendable {
    private struct Watcher {
        let number: Int
        let call: @Sendable () -> Bool
    }

    private struct State {
        var elapsed = TimeSpan.zero
        var wall: WallTime
        var watchers: [Watcher] = []
        var lastWatcherID = 0
    }

    private let state: Lock<State>

    /// Creates a clock whose wall-clock time starts at a fixed date.
    public init() {
        state = Lock(State(wall: WallTime(milliseconds: 1_700_000_000_000)))
    }

    /// The monotonic time, in nanoseconds since the clock was created.
    public var nanoseconds: Int64 { elapsed.nanoseconds }

    /// The time by which the clock has been advanced.
    package var elapsed: TimeSpan { state.withLock { $0.elapsed } }

    package var wallNow: WallTime { state.withLock { $0.wall } }

    /// Advances the monotonic time and the wall clock. The clock stops a hundred years after its start, and ignores negative durations.
    /// When this method returns, the peers that use this clock have dropped their expired entries.
    public func advance(by duration: Duration) {
        var left = TimeSpan(duration)
        while left > .zero {
            let hasMoved = move(by: min(left, Self.stepMax))
            guard hasMoved else { return }
            left -= Self.stepMax
        }
    }

    /// Long advances are split into steps of one year, because a store cannot compare timestamps that are more than four years apart.
    private static let stepMax = TimeSpan.seconds(365 * 86_400)
    /// No step starts after this time, so the clock stops after a hundred years.
    private static let lastStepStart = stepMax * 99

    /// Advances the clock and notifies the watchers. Returns false if the clock has reached its limit.
    private func move(by step: TimeSpan) -> Bool {
        let watchers: [Watcher]? = state.withLock { state in
            guard state.elapsed <= Self.lastStepStart else { return nil }
            let before = state.elapsed
            state.elapsed += step
            // The wall clock has no fractions of a millisecond. Rounding both ends lets the fractions of many small steps add up.
            state.wall += state.elapsed.roundedDownToMilliseconds - before.roundedDownToMilliseconds
            return state.watchers
        }
        guard let watchers else { return false }
        // Call the watchers outside the lock, because they read the clock.
        let finished = watchers.filter { !$0.call() }.map(\.number)
        if !finished.isEmpty {
            state.withLock { $0.watchers.removeAll { finished.contains($0.number) } }
        }
        return true
    }

    /// Calls `watcher` after every advance of the clock, until it returns false.
    package func watch(_ watcher: @escaping @Sendable () -> Bool) {
        state.withLock { state in
            state.lastWatcherID += 1
            state.watchers.append(Watcher(number: state.lastWatcherID, call: watcher))
        }
    }
}
