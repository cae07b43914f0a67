internal import PeerCacheCore
internal import PeerCacheTransport

/// Counts the atomic commands that are writing their keys. The port waits for them on shutdown, so that none is left partially applied.
final class CommitGate: Sendable {
    private static let waitMax = TimeSpan.seconds(10)
    private static let pollInterval = Duration.milliseconds(5)

    private struct State {
        var count = 0
        var isClosed = false
    }

    private let state = Lock(State())

    /// Returns false if the port is stopping. Otherwise the caller must call ``leave()`` after its writes.
    func enter() -> Bool {
        state.withLock { state in
            guard !state.isClosed else { return false }
            state.count += 1
            return true
        }
    }

    func leave() {
        state.withLock { $0.count -= 1 }
    }

    /// Rejects further commits and waits for the running commits to finish. The wait ends early on a timeout or on cancellation.
    func close() async {
        state.withLock { $0.isClosed = true }
        let deadline = ClusterClock.monotonicNow + Self.waitMax
        while state.withLock({ $0.count > 0 }), ClusterClock.monotonicNow < deadline, !Task.isCancelled {
            try? await ClusterClock.sleep(for: Self.pollInterval)
        }
    }
}
