/// Collects the results of waiting for the readers that one change has invalidated. The ``ReaderAcknowledgements`` create it.
///
/// The wait cannot be cancelled, because a cancelled `invalidate` must take effect too. It ends when a reader is slow, or with its lease.
package final class PendingReaders: Sendable {
    /// The cases are ordered from best to worst, and the worst result of any reader counts.
    package enum Outcome: Comparable, Sendable {
        /// No reader can use an old value any more.
        case complete
        /// A sick reader may use an old value until its `nearFor` has passed.
        case lagging
        /// This peer has stopped or is overloaded, and could not wait for a read lease to end. The change must not be acknowledged.
        case interrupted
    }

    private struct State {
        var remainingCount: Int
        var outcome = Outcome.complete
        var completion: (@Sendable (Outcome) -> Void)?
    }

    private let state: Lock<State>

    init(count: Int) {
        state = Lock(State(remainingCount: count))
    }

    func record(_ outcome: Outcome) {
        let (completion, worstOutcome) = state.withLock { state in
            state.remainingCount -= 1
            state.outcome = max(state.outcome, outcome)
            let completion = state.remainingCount == 0 ? state.completion.take() : nil
            return (completion, state.outcome)
        }
        completion?(worstOutcome)
    }

    /// Calls `completion` on any thread when the wait is over. Call this at most once.
    func whenFinished(_ completion: @escaping @Sendable (Outcome) -> Void) {
        let outcome = state.withLock { state -> Outcome? in
            guard state.remainingCount > 0 else { return state.outcome }
            state.completion = completion
            return nil
        }
        if let outcome {
            completion(outcome)
        }
    }

    package func wait() async -> Outcome {
        await withUnsafeContinuation { continuation in
            whenFinished { continuation.resume(returning: $0) }
        }
    }
}

extension Reply {
    /// Sends a response once the readers have dropped the old values.
    func send(_ response: Response, after readers: PendingReaders?) {
        guard let readers else {
            send(response)
            return
        }
        respond(after: readers) { send(response) }
    }

    /// Calls `respond` once the readers have dropped the old values. If the wait is interrupted, the request fails instead.
    func respond(after readers: PendingReaders?, _ respond: @escaping @Sendable () -> Void) {
        guard let readers else {
            respond()
            return
        }
        readers.whenFinished { outcome in
            if outcome == .interrupted {
                send(.timedOut())
            } else {
                respond()
            }
        }
    }
}
