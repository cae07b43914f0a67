package import PeerCacheCore

/// A request from a new voter that makes the receiver stop voting under all earlier placements.
package struct Seal: Hashable, Sendable {
    /// The maximum number of slots per seal. It is limited because the receiver does no other work while it builds the response.
    package static let slotsMax = 1_024

    package var placement: UInt64
    package var slots: SlotSet
    /// The old voter lists that may still form a quorum, as far as the sender knows.
    package var lists: [OpenList]
    /// The sender's clock reading for this placement (``VoterList/since``). Future voters use it to put the placements in order.
    package var since: ClockReading
    /// Whether the sender only wants ``SealResponse/voting``. A query does not fence the receiver.
    package var isQuery: Bool

    package init(placement: UInt64, slots: SlotSet, lists: [OpenList] = [], since: ClockReading = .zero, isQuery: Bool = false) {
        self.placement = placement
        self.slots = slots
        self.lists = lists
        self.since = since
        self.isQuery = isQuery
    }
}

/// A voter list, together with the slots on which its voters may still form a quorum.
package struct OpenList: Hashable, Sendable {
    package var list: VoterList
    package var slots: [Slot]

    package init(list: VoterList, slots: [Slot]) {
        self.list = list
        self.slots = slots
    }
}

/// The response to a ``Seal``. By responding, a peer promises never to vote under a placement earlier than the seal's.
package struct SealResponse: Hashable, Sendable {
    /// The requested slots on which the peer is voting.
    package var voting: SlotSet
    /// The open lists that the peer knows for the requested slots.
    package var lists: [OpenList]
    /// The times at which the peer last discarded these slots.
    package var discardTimes: [SlotsSince]
    /// The responding peer's clock reading for this placement (``VoterList/since``).
    package var since = ClockReading.zero
    /// The slots for which the peer knows of a vote under an earlier placement.
    package var previouslyVoted = SlotSet()
    /// The slots that the peer started empty because it found no earlier vote. Other peers are still allowed to start them empty too.
    package var bootstrapped = SlotSet()
    /// The slots for which the peer has no data.
    package var empty = SlotSet()

    package init(voting: SlotSet = .init(), lists: [OpenList] = [], discardTimes: [SlotsSince] = []) {
        self.voting = voting
        self.lists = lists
        self.discardTimes = discardTimes
    }
}
