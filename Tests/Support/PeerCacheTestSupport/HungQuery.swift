import PeerCacheCore

/// Imitates a database query that neither returns nor reacts to cancellation until the test ends it.
final class HungQuery: Sendable {
    private struct State {
        var callers: [CheckedContinuation<Void, Never>] = []
        var hasEnded = false
    }

    private let state = Lock(State())

    /// The number of calls that are hanging.
    var callCount: Int { state.withLock { $0.callers.count } }

    func run() async {
        await withCheckedContinuation { caller in
            state.withLock { state in
                if state.hasEnded {
                    caller.resume()
                } else {
                    state.callers.append(caller)
                }
            }
        }
    }

    /// Lets all current and later calls return.
    func end() {
        let callers = state.withLock { state in
            defer { state = State(hasEnded: true) }
            return state.callers
        }
        for caller in callers {
            caller.resume()
        }
    }
}
