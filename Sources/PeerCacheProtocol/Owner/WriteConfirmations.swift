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

    /// The end of one of the write's waits.
    package enum Event: Sendable {
        /// A replica has responded, or its request has failed.
        case replica(isConfirmed: Bool)
        /// The cluster's majority has answered since the write was sent, or the wait for it has ended without that.
        case majority(hasAnswered: Bool)
    }

    private enum Majority {
        case awaited
        case reached
        case silent
    }

    /// The number of confirmations that are still missing.
    private var neededCount: Int
    /// The number of replicas that have not responded yet.
    private var pendingCount: Int
    /// The number of replicas that have not confirmed the write.
    private var unconfirmedCount: Int
    private var majority: Majority

    /// - Parameter needsMajority: The result of ``needsMajority(needed:replicas:members:)``, if the write fails without confirmations.
    package init(needed: Int, replicas: Int, needsMajority: Bool) {
        neededCount = needed
        pendingCount = replicas
        unconfirmedCount = replicas
        majority = needsMajority ? .awaited : .reached
    }

    /// Whether the owner and the needed replicas could all be on the losing side of a split, while another replica is on the winning
    /// side. The write is then confirmed only if every replica has it, or if the majority has answered since it was sent.
    package static func needsMajority(needed: Int, replicas: Int, members: Int) -> Bool {
        let holderCount = needed + 1
        return needed < replicas && holderCount <= members / 2
    }

    package var isConfirmed: Bool { neededCount <= 0 && (unconfirmedCount == 0 || majority == .reached) }

    /// Whether no further event can change ``isConfirmed``.
    package var isFinished: Bool {
        let awaitsMajority = neededCount <= 0 && majority == .awaited
        return isConfirmed || (pendingCount <= 0 && !awaitsMajority)
    }

    package mutating func record(_ event: Event) {
        switch event {
        case .replica(let isConfirmed):
            pendingCount -= 1
            if isConfirmed {
                neededCount -= 1
                unconfirmedCount -= 1
            }
        case .majority(let hasAnswered):
            majority = hasAnswered ? .reached : .silent
        }
    }
}
