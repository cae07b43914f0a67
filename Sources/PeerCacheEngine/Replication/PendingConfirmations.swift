/// Collects the replicas' results for one small write, so that the ``ReplicaWriter`` needs no task to wait for them.
///
/// It behaves like a task group. Once enough replicas have confirmed the write, it cancels the other waits, and it completes only when
/// every wait has ended. By then, each replica has confirmed the write, or has been reported to the tracker or as having missed it.
final class PendingConfirmations: Sendable {
    /// The way in which the write is waiting for one replica.
    enum Wait: Sendable {
        case request(Cluster.SentRequest)
        case retryTask(id: UInt64, in: TaskOwner)

        /// Has no effect if the wait has ended.
        fileprivate func cancel() {
            switch self {
            case .request(let request):
                request.stopWaiting()
            case .retryTask(let id, let tasks):
                tasks.cancel(id)
            }
        }
    }

    private struct State {
        var confirmations: WriteConfirmations
        /// The number of replicas that have no result yet.
        var pendingCount: Int
        /// The waits to cancel, or `nil` once they have been cancelled.
        var waits: [Wait]? = []
    }

    private let state: Lock<State>

    init(needed: Int, replicas: Int) {
        assert(replicas > 0, "Only a replica's result can complete the write")
        state = Lock(State(confirmations: WriteConfirmations(needed: needed, replicas: replicas), pendingCount: replicas))
    }

    /// Registers a wait, or cancels it if its result is no longer needed.
    func add(_ wait: Wait) {
        let isNeeded = state.withLock { state in
            state.waits?.append(wait)
            return state.waits != nil
        }
        if !isNeeded {
            wait.cancel()
        }
    }

    /// Records one replica's result. Call this exactly once for each replica.
    /// - Parameter completion: Called if this is the last result. It receives whether enough replicas have confirmed the write.
    func record(isConfirmed: Bool, ifLast completion: (Bool) -> Void) {
        let (hasEnough, pendingCount) = state.withLock { state in
            state.confirmations.record(isConfirmed: isConfirmed)
            state.pendingCount -= 1
            return (state.confirmations.isConfirmed, state.pendingCount)
        }
        if pendingCount == 0 {
            completion(hasEnough)
        } else if hasEnough {
            cancel()
        }
    }

    /// Cancels all current and future waits. The write is still sent to every replica.
    func cancel() {
        // Cancel outside the lock, because a cancelled request records its result on this thread.
        let waits = state.withLock { $0.waits.take() }
        for wait in waits ?? [] {
            wait.cancel()
        }
    }
}
