package import PeerCacheStore

/// Counts the replicas' responses while the owner waits for them to confirm a write (`protocol.md, "Request handling on the owner"`). This
/// is a pure state machine that both the library and the simulator drive.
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

    private var needed: Int
    private var pending: Int

    package init(needed: Int, replicas: Int) {
        self.needed = needed
        pending = replicas
    }

    package var isConfirmed: Bool { needed <= 0 }

    package var isFinished: Bool { isConfirmed || pending <= 0 }

    /// Records that a replica has responded, or that its request has failed.
    package mutating func record(isConfirmed: Bool) {
        pending -= 1
        if isConfirmed {
            needed -= 1
        }
    }
}

extension ResponseStatus {
    package init(_ result: WriteResult) {
        self =
            switch result {
            case .stored:
                .ok
            case .superseded:
                .superseded
            case .discarded:
                .discarded
            case .notReplica:
                .notReplica
            case .aborted:
                .tooLate
            }
    }
}
