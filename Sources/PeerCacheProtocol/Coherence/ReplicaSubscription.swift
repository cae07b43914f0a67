package import PeerCacheCore

/// An owner's record of a replica that reads one cache from its own store (`protocol.md, "Reads at replicas"`).
///
/// The replica receives an invalidation for every change in its slots, and then does not use the older copies. This record tells it when
/// the changes themselves have arrived, so that it can use all copies again. It is a pure state machine.
package struct ReplicaSubscription: Sendable {
    /// How far the owner's writes have been replicated.
    package enum Progress: Sendable {
        /// Every write so far has been replicated.
        case complete
        /// The writes that began before `replicatedThrough` have been replicated. `now` is a current reading of the owner's clock.
        case partial(replicatedThrough: ClockReading, now: ClockReading)
    }

    /// The digest of the placement that the owner and the replica share.
    package let placement: UInt64
    package let copies: Int
    /// The owner's slots that the replica stores under that placement.
    package let slots: SlotSet
    /// When the replica's last permit ends.
    package private(set) var endsAt = MonotonicTime.distantPast
    /// The latest checkpoint before which all changes have been replicated.
    package private(set) var checkpoint = Checkpoint.zero
    /// The next checkpoint, and the owner's clock reading from when it arrived.
    private var pending: (checkpoint: Checkpoint, clock: ClockReading)?

    package init(placement: UInt64, copies: Int, slots: SlotSet) {
        self.placement = placement
        self.copies = copies
        self.slots = slots
    }

    /// Records a renewal.
    package mutating func extend(for interest: ReplicaInterest, now: MonotonicTime) {
        endsAt = max(endsAt, now + interest.lifetime)
    }

    /// Advances ``checkpoint`` as far as the progress allows.
    /// - Parameter progress: Must have been read after this subscription became visible to writes.
    package mutating func advance(toward latest: Checkpoint, _ progress: Progress) {
        switch progress {
        case .complete:
            checkpoint = latest
            pending = nil
        case .partial(let replicatedThrough, let now):
            if let pending {
                guard pending.clock < replicatedThrough else { return }
                checkpoint = pending.checkpoint
            }
            pending = (latest, now)
        }
    }

    /// Withdraws the checkpoints. The subscription remains, because the replica may still use its last permit.
    package mutating func suspend() {
        checkpoint = .zero
        pending = nil
    }
}
