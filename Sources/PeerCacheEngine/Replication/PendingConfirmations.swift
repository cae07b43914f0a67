/// Collects the replicas' results for one small write, so that the ``ReplicaWriter`` needs no task to wait for them.
///
/// It behaves like a task group. Once the outcome is known, it cancels the other waits, and it completes only when every wait has
/// ended. By then, each replica has confirmed the write, or has been reported to the tracker or as having missed it.
final class PendingConfirmations: Sendable {
    /// The way in which the write is waiting for one replica, or for the majority.
    enum Wait: Sendable {
        case request(Cluster.SentRequest)
        case retryTask(id: UInt64, in: TaskOwner)
        case majority(id: UInt64, in: MajorityCheck)

        /// Has no effect if the wait has ended.
        fileprivate func cancel() {
            switch self {
            case .request(let request):
                request.stopWaiting()
            case .retryTask(let id, let tasks):
                tasks.cancel(id)
            case .majority(let id, let check):
                check.cancel(id)
            }
        }
    }

    private struct State {
        var confirmations: WriteConfirmations
        /// The number of waits that have no result yet.
        var pendingCount: Int
        /// The waits to cancel, or `nil` once they have been cancelled.
        var waits: [Wait]? = []
    }

    private let state: Lock<State>
    let needsMajority: Bool

    init(needed: Int, replicas: Int, needsMajority: Bool) {
        assert(replicas > 0, "Only a replica's result can complete the write")
        let confirmations = WriteConfirmations(needed: needed, replicas: replicas, needsMajority: needsMajority)
        state = Lock(State(confirmations: confirmations, pendingCount: needsMajority ? replicas + 1 : replicas))
        self.needsMajority = needsMajority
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

    /// Records one result. Call this exactly once for each replica, and once for the majority if that is needed.
    /// - Parameter completion: Called if this is the last result. It receives whether the write is confirmed.
    func record(_ event: WriteConfirmations.Event, ifLast completion: (Bool) -> Void) {
        let (confirmations, pendingCount) = state.withLock { state in
            state.confirmations.record(event)
            state.pendingCount -= 1
            return (state.confirmations, state.pendingCount)
        }
        if pendingCount == 0 {
            completion(confirmations.isConfirmed)
        } else if confirmations.isFinished {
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
