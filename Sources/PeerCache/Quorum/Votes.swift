internal import PeerCacheCore
internal import PeerCacheProtocol
internal import Synchronization

/// The slots on which this peer votes for the strict caches of one scheme. The ``VoterDriver`` publishes them, and requests read them
/// without a lock.
final class Votes: Sendable {
    let scheme: QuorumScheme
    private let digest = Atomic<UInt64>(0)
    private let slots = SlotBytes(0)

    init(_ scheme: QuorumScheme) { self.scheme = scheme }

    /// Whether this peer votes on a slot under a placement. Check it both before and after casting a vote, because a peer that sealed
    /// this one in between would not learn of the vote.
    func contains(_ slot: Slot, placement: UInt64) -> Bool {
        digest.load(ordering: .sequentiallyConsistent) == placement && slots[slot] == 1
    }

    /// - Parameter before: The slots that were published last.
    func replace(_ before: SlotSet, by voting: SlotSet, placement: UInt64) {
        var gone = before, new = voting
        gone.subtract(voting)
        new.subtract(before)
        for slot in gone.slots { slots[slot] = 0 }
        digest.store(placement, ordering: .sequentiallyConsistent)
        for slot in new.slots { slots[slot] = 1 }
    }
}
