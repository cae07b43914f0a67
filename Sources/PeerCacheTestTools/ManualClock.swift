// Deterministic time and randomness for tests. `ManualClock` advances only on request, and `SeededRandom` produces the same numbers for the
// same seed. The module does not depend on the cache itself, so the tests of lower-level modules can use it. `PeerCacheTesting` re-exports
// it for applications.

internal import PeerCacheCore

/// A clock that advances only when a test tells it to. It has a monotonic time and a wall-clock time, and the wall clock can be set
/// separately to simulate clock steps or skew.
public final class ManualClock: Sendable {
    private struct Watcher {
        let number: Int
        let call: @Sendable () -> Bool
    }

    private struct State {
        var nanoseconds: Int64 = 0
        var wallMilliseconds: UInt64
        var watchers: [Watcher] = []
        var lastWatcherID = 0
    }

    private let state: Lock<State>

    /// Creates a clock whose wall-clock time starts at `wallMilliseconds`, in milliseconds since 1970.
    public init(wallMilliseconds: UInt64 = 1_700_000_000_000) {
        state = Lock(State(wallMilliseconds: wallMilliseconds))
    }

    /// The monotonic time, in nanoseconds since the clock was created.
    public var nanoseconds: Int64 { state.withLock { $0.nanoseconds } }

    /// The wall-clock time, in milliseconds since 1970.
    public var wallMilliseconds: UInt64 { state.withLock { $0.wallMilliseconds } }

    /// Advances the monotonic time and the wall clock. The clock stops a hundred years after its start, and ignores negative durations.
    /// When this method returns, the peers that use this clock have dropped their expired entries.
    public func advance(by duration: Duration) {
        var left = duration.nanosecondsSaturating
        while left > 0, move(by: min(left, Self.stepMax)) {
            left -= Self.stepMax
        }
    }

    /// Long advances are split into steps of one year, because a store cannot compare timestamps that are more than four years apart.
    private static let stepMax: Int64 = 365 * 86_400 * 1_000_000_000

    /// Advances the clock and notifies the watchers. Returns false if the clock has reached its limit.
    private func move(by step: Int64) -> Bool {
        let watchers: [Watcher]? = state.withLock { state in
            guard state.nanoseconds <= 99 * Self.stepMax else { return nil }
            let before = state.nanoseconds
            state.nanoseconds += step
            state.wallMilliseconds &+= UInt64(state.nanoseconds / 1_000_000 - before / 1_000_000)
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

    /// Moves only the wall clock, either forwards or backwards.
    public func setWallClock(milliseconds: UInt64) {
        state.withLock { $0.wallMilliseconds = milliseconds }
    }

    /// Calls `watcher` after every advance of the clock, until it returns false.
    package func watch(_ watcher: @escaping @Sendable () -> Bool) {
        state.withLock { state in
            state.lastWatcherID += 1
            state.watchers.append(Watcher(number: state.lastWatcherID, call: watcher))
        }
    }
}
