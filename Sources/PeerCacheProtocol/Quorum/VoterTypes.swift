package import PeerCacheCore

extension VoterMachine {
    package typealias CallID = UInt64

    package enum Input: Sendable {
        /// Another placement. `present` are the members that can be asked, without this peer, in order of their ids.
        case placement(Placement, present: [PeerID])
        /// Each ``Effect/call(_:_:to:)`` gets exactly one.
        case answered(CallID, Answer)
        case tick
    }

    package enum Question: Sendable {
        /// Leave the placements of before.
        case seal(Seal)
        /// Fetch a page and take it in. Entries here that the other peer does not have are dropped if they are older than its floors.
        case pull(PullRequest)
    }

    package enum Answer: Sendable {
        case sealed(SealAnswer)
        /// It has another placement.
        case disagrees
        /// The page has been taken in.
        case pulled(slots: Int, next: Int, bytes: Int)
        /// None came, or an unusable one.
        case none
    }

    /// What the shell must do, in this order.
    package enum Effect: Sendable {
        case adopt(Slot)
        case forget(Slot)
        /// The slots on which this peer votes, under the placement of now.
        case votes(SlotSet)
        case call(CallID, Question, to: PeerID)
        /// Compare member lists with this peer.
        case synchronize(PeerID)
        /// The slot begins anew: drop all, and raise its floors above every stamp.
        case reset(Slot)
    }
}

/// A voter's question to the others: under this placement, leave all that came before.
package struct Seal: Hashable, Sendable {
    /// Most slots of one question: whoever answers does nothing else meanwhile.
    package static let slotsMax = 1_024

    package var placement: UInt64
    package var slots: SlotSet
    /// Lists that the asker knows of, with the slots that they are lists of.
    package var lists: [OpenList]
    /// The clock of this placement (``VoterList/since``), as far as the asker knows.
    package var since: UInt64
    /// Only ``SealAnswer/voting`` is wanted: nobody leaves anything.
    package var isQuery: Bool

    package init(placement: UInt64, slots: SlotSet, lists: [OpenList] = [], since: UInt64 = 0, isQuery: Bool = false) {
        (self.placement, self.slots, self.lists, self.since, self.isQuery) = (placement, slots, lists, since, isQuery)
    }
}

/// A list and the slots that it is one of.
package struct OpenList: Hashable, Sendable {
    package var list: VoterList
    package var slots: [Slot]

    package init(list: VoterList, slots: [Slot]) { (self.list, self.slots) = (list, slots) }
}

/// A peer's answer to a ``Seal``: from then on it takes part under this placement only.
package struct SealAnswer: Hashable, Sendable {
    /// Of the slots asked for, those on which it votes.
    package var voting: SlotSet
    /// The open lists that it knows of these slots.
    package var lists: [OpenList]
    /// When it last forgot what it held.
    package var forgotten: [SlotsSince]
    /// The clock of this placement that it will tell of (``VoterList/since``); 0: a former version of the library does not say.
    package var since: UInt64 = 0
    /// Slots on which somebody has voted under a former placement, as far as it knows.
    package var founded = SlotSet()
    /// Slots on which it votes because nobody ever had: such a vote keeps no other peer from the same.
    package var founding = SlotSet()
    /// Slots of which it holds nothing.
    package var empty = SlotSet()

    package init(voting: SlotSet = .init(), lists: [OpenList] = [], forgotten: [SlotsSince] = []) {
        (self.voting, self.lists, self.forgotten) = (voting, lists, forgotten)
    }
}

/// Times and bounds of ``VoterMachine``.
package struct VoterConfiguration: Hashable, Sendable {
    /// Voting begins, with no entries, when so many members, all that there are, know of no vote on a slot.
    package var minimumPeers: Int
    /// After so long without a vote the slot begins anew, empty; nil: it stays silent.
    package var resetAfter: Duration?
    /// A peer that did not answer is asked again after so long.
    package var retryAfter: Duration = .milliseconds(100)
    /// For so long after a change a peer does not vote before all voters have left their lists. Members come in quick succession, and lists in
    /// which somebody voted cost their successors more.
    package var gatherFor: Duration = .milliseconds(300)
    /// While this peer waits to vote on a slot it asks the others so often; by and by only a sixteenth as often.
    package var askAgainEvery: Duration = .milliseconds(250)
    /// Whoever lost a slot, or is the first to vote, asks its voters so often whether they vote.
    package var queryEvery: Duration = .milliseconds(500)
    /// Open lists of one slot; a peer that brings more is asked again later.
    package var listsMax = 64
    /// Indices of the slots that the machine looks after; all but in simulations of a few keys.
    package var slotRange = 0..<Slot.count

    package init(minimumPeers: Int) { self.minimumPeers = minimumPeers }

    var slots: some Sequence<Slot> { slotRange.lazy.compactMap { Slot(index: $0) } }
}
