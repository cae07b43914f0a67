internal import PeerCacheEngine

/// Tells a singleton's `run()` how long to wait for the task that holds the lease. That task outlives `run()` if the work hangs.
final class HoldingProgress<Ending: Sendable>: Sendable {
    private enum State {
        case working
        /// The work was cancelled, and has not ended in time.
        case overdue
        case ended(Ending)
    }

    private let state = Lock(State.working)
    private let changes = ChangeSignal()

    /// Why the work has ended, or nil until the lease has been released.
    var ending: Ending? {
        guard case .ended(let ending) = state.withLock({ $0 }) else { return nil }
        return ending
    }

    private var isWorking: Bool {
        guard case .working = state.withLock({ $0 }) else { return false }
        return true
    }

    func markOverdue() {
        state.withLock { state in
            guard case .working = state else { return }
            state = .overdue
        }
        changes.notify()
    }

    func markEnded(_ ending: Ending) {
        state.withLock { $0 = .ended(ending) }
        changes.notify()
    }

    /// Also returns on cancellation.
    func waitUntilEnded() async {
        await changes.wait { ending != nil }
    }

    /// Ignores cancellation.
    func waitUntilEndedOrOverdue() async {
        let waiting = Task(executorPreference: LibraryExecutor.current) { await self.changes.wait { !self.isWorking } }
        _ = await waiting.value
    }
}
