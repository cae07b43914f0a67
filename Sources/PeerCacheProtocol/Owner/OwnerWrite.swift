package import PeerCacheCore
package import PeerCacheStore

/// Decides what the owner of a key does with a write to a primary-backup cache (`protocol.md, "Request handling on the owner"`). This is a
/// pure state machine.
package struct OwnerWrite: Sendable {
    package enum Step: Hashable, Sendable {
        /// Nothing was written, because this peer does not serve the slot or has no room.
        case refuse
        /// The write is stored. Send it to the replicas, and respond when `confirmations` of them have acknowledged it. If `isRequired` is
        /// true and too few replicas acknowledge it, the caller cannot know whether the write will last.
        case replicate(confirmations: Int, isRequired: Bool)
        /// The stored entry is newer, or has a higher source version.
        case superseded
        /// The caller has already given up, so the write was not stored.
        case tooLate
        /// Another write changed the key between an update's read and its write, so the update was not stored.
        case conflict
    }

    /// What must be true of the key for the write to be stored.
    private enum Condition {
        case none
        /// The write is an update, so the key must still have this latest known stamp.
        case unchanged(Stamp)
        /// The write is a journal replay, so the key's entry must be older than the crashed owner's write.
        case olderThan(Stamp)
    }

    private let ackedBy: Int
    private let isCallerLocal: Bool
    private let condition: Condition
    /// The reason why ``stamp(above:makeStamp:isServing:)`` returned no stamp.
    private var rejection = Step.tooLate

    /// - Parameters:
    ///   - ackedBy: The number of peers that must have the write, including the owner.
    ///   - isCallerLocal: Whether the caller is in the owner's process.
    ///   - expectedStamp: For an update, the latest known stamp that the key had when the caller read the key.
    package init(ackedBy: Int, isCallerLocal: Bool, expectedStamp: Stamp? = nil) {
        self.ackedBy = ackedBy
        self.isCallerLocal = isCallerLocal
        if let expectedStamp {
            condition = .unchanged(expectedStamp)
        } else {
            condition = .none
        }
    }

    /// Creates a removal for a journal replay. An owner acknowledged a write with the stamp `written`, and then crashed. The removal
    /// applies only if the key's entry is older than that write.
    package init(removingOlderThan written: Stamp) {
        ackedBy = 1
        isCallerLocal = false
        condition = .olderThan(written)
    }

    /// Returns the write's stamp, or `nil` to reject the write. Hold the store's lock from this call until the write is stored.
    ///
    /// The lock ensures that the next owner sees every accepted write. That owner reads the slot only after this peer has stopped serving.
    /// - Parameter makeStamp: Returns a new stamp above the given one, or `nil` if the caller has given up.
    package mutating func stamp(above known: Stamp, makeStamp: (Stamp) -> Stamp?, isServing: () -> Bool) -> Stamp? {
        var stamp: Stamp?
        switch condition {
        case .olderThan(let crashedWriteStamp):
            // Stamp the removal just below the crashed owner's write, so that the write survives if a replica has it.
            if known < crashedWriteStamp.predecessor {
                stamp = crashedWriteStamp.predecessor
            } else {
                rejection = .superseded
            }
        case .unchanged(let expectedStamp) where expectedStamp != known:
            rejection = .conflict
        case .unchanged, .none:
            stamp = makeStamp(known)
        }

        // Create the stamp first, and then check the lease. In the opposite order, the lease could expire before the stamp is created.
        guard isServing() else {
            rejection = .refuse
            return nil
        }
        return stamp
    }

    /// Whether this is an update whose key has changed since it was read.
    package func isOutdated(by known: Stamp) -> Bool {
        guard case .unchanged(let expectedStamp) = condition else { return false }
        return expectedStamp != known
    }

    /// Whether the owner may acknowledge a write after waiting for the replicas. Returns `false` if the lease lapsed during the wait,
    /// because a new owner may have taken over the slot before the write reached the replicas.
    package static func mayAcknowledge(storedIn generation: UInt64, current: UInt64, holdsLease: Bool) -> Bool {
        holdsLease && generation == current
    }

    /// - Parameter others: The number of replicas other than the owner.
    package func next(after result: WriteResult, others: Int) -> Step {
        switch result {
        case .aborted:
            return rejection
        case .notReplica, .full:
            return .refuse
        case .superseded:
            return .superseded
        case .stored, .discarded:
            let required = min(ackedBy - 1, others)  // `ackedBy` includes the owner.
            if required > 0 {
                return .replicate(confirmations: required, isRequired: true)
            }
            // A local caller's journal is in this process, so a crash would lose both the write and the journal. Wait for one replica.
            let confirmations = isCallerLocal ? min(1, others) : 0
            return .replicate(confirmations: confirmations, isRequired: false)
        }
    }
}
