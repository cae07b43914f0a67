package import PeerCacheEngine

/// The slots on which this peer votes. Strict caches with the same quorum sizes share one table. The ``VoterDriver`` updates the table, and
/// requests read it without a lock.
package final class VoteTable: Sendable {
    package let quorumSizes: QuorumSizes
    private let digest = Atomic<UInt64>(0)
    /// One flag per slot, which is 1 if this peer votes on the slot in the placement that has ``digest``.
    private let votingFlags = SlotBytes(0)
    private let awaitedSlots = Lock(SlotSet())

    init(_ sizes: QuorumSizes) {
        self.quorumSizes = sizes
    }

    /// Whether this peer votes on a slot in the given placement. Check this both before and after serving a request. If a new voter has
    /// sealed this peer in between, the vote must not count, because the new voter may never see the request's effect.
    package func isVoting(on slot: Slot, placement: UInt64) -> Bool {
        digest.load(ordering: .sequentiallyConsistent) == placement && votingFlags[slot] == 1
    }

    /// Checks ``isVoting(on:placement:)`` on behalf of a call. If this peer is not voting, the slot is taken over ahead of the others.
    func requestVote(on slot: Slot, placement: UInt64) -> Bool {
        if isVoting(on: slot, placement: placement) {
            return true
        }
        awaitedSlots.withLock { $0.insert(slot) }
        return false
    }

    /// Returns the slots on which a vote was refused since the last call.
    func takeAwaitedSlots() -> SlotSet {
        awaitedSlots.withLock { exchange(&$0, with: SlotSet()) }
    }

    /// Publishes the slots on which this peer votes. The order of the steps ensures that no slot appears under the wrong placement.
    /// - Parameter before: The slots that were published last.
    package func replace(_ before: SlotSet, by voting: SlotSet, placement: UInt64) {
        var removed = before
        var added = voting
        removed.subtract(voting)
        added.subtract(before)
        for slot in removed.slots {
            votingFlags[slot] = 0
        }
        digest.store(placement, ordering: .sequentiallyConsistent)
        for slot in added.slots {
            votingFlags[slot] = 1
        }
    }
}
