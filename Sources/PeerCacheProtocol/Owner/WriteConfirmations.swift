package import PeerCacheStore

/// Counts the replicas' responses to a write that the owner waits for (`Protocol.md, "Request handling on the owner"`). This is a pure
/// state machine that both the library and the simulator drive.
package struct WriteConfirmations: Sendable {
    package enum Response: Sendable {
        /// The replica has the write or a newer one.
        case confirmed
        /// The replica has neither the write nor an older entry for the key.
        case unconfirmed
        /// The replica may still have an older entry, so its copy of the slot is stale.
        case missed

        /// - Parameter needsEntry: Whether the write is a value that has not expired. A removal or an expired value counts as replicated
        ///   even if the replica has dropped it, because the replica's eviction watermark still rejects older writes.
        package init(_ status: ResponseStatus, needsEntry: @autoclosure () -> Bool) {
            self =
                switch status {
                case .ok, .superseded: .confirmed
                case .forgotten: needsEntry() ? .unconfirmed : .confirmed
                // The replica has not registered the cache, because a deploy is adding it.
                case .noLoader: .unconfirmed
                default: .missed
                }
        }
    }

    private var needed: Int
    private var pending: Int

    package init(needed: Int, replicas: Int) { (self.needed, pending) = (needed, replicas) }

    package var isConfirmed: Bool { needed <= 0 }

    package var isFinished: Bool { isConfirmed || pending <= 0 }

    /// Records that a replica has responded, or that its request has failed.
    package mutating func record(isConfirmed: Bool) {
        pending -= 1
        if isConfirmed { needed -= 1 }
    }
}

extension ResponseStatus {
    package init(_ result: WriteResult) {
        self =
            switch result {
            case .stored: .ok
            case .superseded: .superseded
            case .discarded: .forgotten
            case .notReplica: .notHolder
            case .aborted: .tooLate
            }
    }
}
