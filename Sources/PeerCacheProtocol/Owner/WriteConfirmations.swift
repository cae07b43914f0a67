/// Counts the replicas' responses while the owner waits for them to confirm a write (`protocol.md, "Request handling on the owner"`). This
/// is a pure state machine.
package struct WriteConfirmations: Sendable {
    package enum Response: Sendable {
        /// The replica has the write or a newer one.
        case confirmed
        /// The replica does not have the write, but it has no older entry for the key either.
        case unconfirmed
        /// The replica may still have an older entry, so its copy of the slot is stale.
        case missed

        /// - Parameter needsEntry: Whether the write stores an unexpired value. A removal or an expired value counts as replicated even if
        ///   the replica has dropped it, because the replica's eviction watermark still rejects older writes.
        package init(_ status: ResponseStatus, needsEntry: @autoclosure () -> Bool) {
            self =
                switch status {
                case .ok, .superseded:
                    .confirmed
                case .discarded:
                    needsEntry() ? .unconfirmed : .confirmed
                // A deploy is adding this cache, and the replica has not registered it yet.
                case .noLoader:
                    .unconfirmed
                default:
                    .missed
                }
        }
    }

    /// The number of confirmations that are still missing.
    private var neededCount: Int
    /// The number of replicas that have not responded yet.
    private var pendingCount: Int

    package init(needed: Int, replicas: Int) {
        neededCount = needed
        pendingCount = replicas
    }

    package var isConfirmed: Bool { neededCount <= 0 }

    package var isFinished: Bool { isConfirmed || pendingCount <= 0 }

    /// Records that a replica has responded, or that its request has failed.
    package mutating func record(isConfirmed: Bool) {
        pendingCount -= 1
        if isConfirmed {
            neededCount -= 1
        }
    }
}
