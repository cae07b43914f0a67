package import PeerCacheCore

extension VoterMachine {
    package typealias CallID = UInt64

    package enum Input: Sendable {
        /// The placement has changed. `present` lists the other members that can be contacted, in ID order.
        case placement(Placement, present: [PeerID])
        /// The driver answers each ``Effect/call(_:_:to:)`` exactly once.
        case answered(CallID, Response)
        case tick
    }

    package enum Request: Sendable {
        /// Asks the peer to stop voting under all earlier placements.
        case seal(Seal)
        /// Fetches and applies a transfer batch. A local entry is dropped if the source lacks it and has a watermark above its stamp.
        case pull(PullRequest)
    }

    package enum Response: Sendable {
        case sealed(SealResponse)
        /// The peer has a different placement.
        case placementMismatch
        /// The transfer batch has been applied.
        case pulled(slots: Int, next: Int, bytes: Int)
        /// The call failed, or the response was unusable.
        case none
    }

    /// The driver must carry out the effects in order.
    package enum Effect: Sendable {
        case adopt(Slot)
        case discard(Slot)
        /// Publish the slots on which this peer votes under the current placement.
        case votes(SlotSet)
        case call(CallID, Request, to: PeerID)
        /// Exchange member lists with this peer.
        case synchronize(PeerID)
        /// Restart the slot. Drop all its entries, and raise its eviction watermarks above every existing stamp.
        case reset(Slot)
    }
}

/// A request from a new voter that makes the receiver stop voting under all earlier placements.
package struct Seal: Hashable, Sendable {
    /// The maximum number of slots per seal. It is limited because the receiver does no other work while it builds the response.
    package static let slotsMax = 1_024

    package var placement: UInt64
    package var slots: SlotSet
    /// The old voter lists that may still form a quorum, as far as the sender knows.
    package var lists: [OpenList]
    /// The sender's clock reading for this placement (``VoterList/since``). Future voters use it to put the placements in order.
    package var since: UInt64
    /// Whether the sender only wants ``SealResponse/voting``. A query does not fence the receiver.
    package var isQuery: Bool

    package init(placement: UInt64, slots: SlotSet, lists: [OpenList] = [], since: UInt64 = 0, isQuery: Bool = false) {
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
    /// The responding peer's clock reading for this placement (``VoterList/since``). Older versions of the library send zero.
    package var since: UInt64 = 0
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

/// The intervals and limits of a ``VoterMachine``.
package struct VoterConfiguration: Hashable, Sendable {
    /// The cluster size that is needed to start a slot empty. A slot starts empty if no member knows of an earlier vote on it.
    package var minimumPeers: Int
    /// The time after which an unavailable slot restarts empty. If it is `nil`, the slot stays unavailable.
    package var resetAfter: Duration?
    /// The delay before a failed request is retried.
    package var retryAfter: Duration = .milliseconds(100)
    /// How long a peer waits for all voters to respond after a placement change. After this time, a quorum is enough. Members often join in
    /// quick succession. Without the wait, the peer would vote in many short-lived lists, and later voters would have more work to do.
    package var voterWaitTime: Duration = .milliseconds(300)
    /// The interval between seals while this peer is waiting to vote. It gradually backs off to `16 * sealInterval`.
    package var sealInterval: Duration = .milliseconds(250)
    /// How often a peer asks a slot's voters whether they have started voting, so that it can drop its old state for the slot.
    package var queryInterval: Duration = .milliseconds(500)
    /// The maximum number of open voter lists per slot. If a response would exceed the limit, the seal is sent again later.
    package var listsMax = 64
    /// The slots that the machine manages. Only simulations use a smaller range, because they have few keys.
    package var slotRange = 0..<Slot.count

    package init(minimumPeers: Int) {
        self.minimumPeers = minimumPeers
    }

    var slots: some Sequence<Slot> { slotRange.lazy.compactMap { Slot(index: $0) } }
}
