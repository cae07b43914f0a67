package import PeerCacheCore

/// Decides when this peer may vote on the slots of strict caches (`protocol.md, "Voters of strict caches"`). To *vote* on a slot is to
/// serve its reads and writes. After a placement change, this peer *seals* the former voters, which makes them stop voting. When too few of
/// them remain to form a quorum, this peer merges their data and starts to vote.
///
/// This is a pure state machine. Each peer has one for every ``QuorumSizes`` in use. It is based on the reconfiguration protocol of
/// Viewstamped Replication (Liskov and Cowling, 2012), but runs separately for each slot and has no leader.
package struct VoterMachine: Sendable {
    package let quorumSizes: QuorumSizes
    let me: PeerID
    let configuration: VoterConfiguration

    package internal(set) var placement = Placement.empty
    /// The clock reading at which this peer switched to the current placement.
    var adoptedAt = ClockReading.zero
    /// The clock reading that this peer reports for the current placement. Future voters use it to put the placements in order. It starts
    /// at `adoptedAt`, and rises if this peer sees a higher reading in a seal or in a vote under an old placement.
    var placementTime = ClockReading.zero
    /// The clock reading at which this peer most recently started voting on a slot under the current placement.
    var votedAt = ClockReading.zero
    var placementChangedAt = Instant.zero
    /// The other members that can be contacted, in ID order.
    var present: [PeerID] = []
    /// The slots for which the placement lists this peer as a voter.
    package internal(set) var assignedSlots = SlotSet()
    /// The assigned slots on which this peer has started to vote.
    package internal(set) var voting = SlotSet()
    /// The slots for which this peer has received a seal. The seal's sender may already be voting on them under the current placement.
    var sealedByOthers = SlotSet()
    /// For each slot, its voter lists from earlier placements. A list is *open* while its voters may still form a quorum. Closed lists are
    /// kept until all current voters are voting, because this peer must report them to any voter that is still waiting.
    package var lists: [OpenLists]
    /// The slots for which this peer has every earlier write, because it fetched the data of all earlier voters before it started voting.
    var fullyMergedSlots = SlotSet()
    /// The slots for which ``lists`` contains at least one list.
    var slotsWithLists = SlotSet()
    /// The slots that have moved to other peers, if all of those peers have confirmed that they are voting.
    var handedOffSlots = SlotSet()
    /// The slots that the store has adopted. They include slots that have moved away and have not been discarded yet.
    package internal(set) var storedSlots = SlotSet()
    /// For each slot, the clock reading at which this peer last discarded it, or zero.
    var discardedAt: [ClockReading]
    /// The slots on which some peer is known to have voted under an earlier placement.
    var previouslyVotedSlots = SlotSet()
    /// The slots that this peer started empty, because no peer had ever voted on them.
    var bootstrappedSlots = SlotSet()
    /// The slots on which this peer has had to refuse a vote, and is still not voting. They are sealed and fetched first.
    var awaitedSlots = SlotSet()

    // Responses under the current placement.
    var responses = SortedMap<PeerID, PeerResponses>()
    /// For each slot, the clock reading of the latest vote in any response.
    var latestVotes: [ClockReading]
    /// The lowest ``PeerResponses/placementTime`` that any peer has reported, or `.max` if no peer has reported one.
    var lowestPeerPlacementTime = ClockReading.max
    /// For each peer, the slots for which it still has to be sent a seal.
    var pendingSeals = SortedMap<PeerID, SlotSet>()
    /// For each peer whose last seal was unsuccessful, the earliest time for the next one.
    var sealRetryAt = SortedMap<PeerID, Instant>()
    /// The time of the next round of repeated seals.
    var resealAt: Instant?
    /// The number of such rounds so far.
    var resealCount = 0
    /// Whether `voterWaitTime` has passed under this placement, so that this peer no longer waits for every voter to respond.
    var hasStoppedWaiting = false

    /// The slots that will be added to ``fullyMergedSlots`` when their fetch has finished.
    var pendingFullMerges = SlotSet()
    /// For each peer, the slots that this peer still has to fetch from it.
    var sources = SortedMap<PeerID, SlotQueue>()
    /// For each slot, the number of peers from which it must still be fetched. Zero means that no fetch is in progress.
    var sourcesLeft: [UInt8]

    /// When to next ask the other voters whether they are voting. Old lists and entries can be dropped when all of them are.
    var queryAt: Instant?

    var calls: [CallID: Call] = [:]  // No result depends on the iteration order.
    var lastCall: CallID = 0
    /// The latest time that the driver has supplied.
    var now = Instant.zero

    /// The purpose of a request in flight, which determines how its response is handled.
    enum Call: Sendable {
        case seal(PeerID, SlotSet)
        case query(PeerID, SlotSet)
        case pull(PeerID, PullRequest)

        var isQuery: Bool {
            guard case .query = self else { return false }
            return true
        }
    }

    package init(_ configuration: VoterConfiguration, quorumSizes: QuorumSizes, me: PeerID) {
        self.configuration = configuration
        self.quorumSizes = quorumSizes
        self.me = me
        lists = Array(repeating: OpenLists(), count: configuration.slotRange.upperBound)
        discardedAt = Array(repeating: .zero, count: configuration.slotRange.upperBound)
        sourcesLeft = Array(repeating: 0, count: configuration.slotRange.upperBound)
        latestVotes = Array(repeating: .zero, count: configuration.slotRange.upperBound)
    }

    /// Resets the machine for a new peer ID. Responses to earlier calls are ignored.
    package mutating func reset(as me: PeerID) {
        let last = lastCall
        self = VoterMachine(configuration, quorumSizes: quorumSizes, me: me)
        lastCall = last
    }

    /// Handles one input and appends its effects. This takes time linear in the number of slots that the input affects.
    package mutating func handle(_ input: Input, now time: Instant, into effects: inout [Effect]) {
        now = max(now, time)
        let votingBefore = voting
        var isPlacementInput = false
        switch input {
        case .placement(let placement, let present):
            isPlacementInput = true
            replace(by: placement, present: present, &effects)
        case .answered(let id, let response):
            answered(id, response, &effects)
        case .tick:
            resetUnavailableSlots(&effects)
            repeatSeals()
            stopWaitingForVoters(&effects)
        }

        sendSeals(&effects)
        sendPulls(&effects)
        // When this peer has just started voting on its last slot, ask the other voters at once whether they are voting too.
        if nonVotingCount == 0, voting != votingBefore {
            queryAt = nil
        }
        query(&effects)
        if isPlacementInput || voting != votingBefore {
            effects.append(.votes(voting))
        }
    }

    /// Moves slots for which calls are waiting ahead of the others. Taking over all slots can take longer than a call may wait.
    package mutating func prioritize(_ slots: SlotSet) {
        awaitedSlots.formUnion(slots.subtracting(voting))
    }

    /// The number of slots for which this peer is a voter but is not voting yet.
    package var nonVotingCount: Int { assignedSlots.count - voting.count }

    var nonVotingSlots: SlotSet { assignedSlots.subtracting(voting) }

    /// The number of slots that have moved away and are waiting for their new voters to start. This takes time linear in the slot count.
    package var pendingHandoffCount: Int {
        // An empty placement has no peer to hand off to.
        guard !placement.isEmpty else { return 0 }
        return storedSlots.subtracting(assignedSlots).count
    }

    /// Whether the machine needs a tick every few milliseconds.
    package var isBusy: Bool { nonVotingCount > 0 }

    /// Whether the cluster, including this peer, is large enough to start a slot empty.
    var hasMinimumPeers: Bool { present.count + 1 >= configuration.minimumPeers }

    func voters(_ slot: Slot) -> [PeerID] {
        placement.peers(of: slot, copies: quorumSizes.copies)
    }

    mutating func call(_ request: Request, of peer: PeerID, as call: Call, _ effects: inout [Effect]) {
        lastCall += 1
        calls[lastCall] = call
        effects.append(.call(lastCall, request, to: peer))
    }

    private mutating func answered(_ id: CallID, _ response: Response, _ effects: inout [Effect]) {
        switch calls.removeValue(forKey: id) {
        case .seal(let peer, let slots):
            sealAnswered(by: peer, requested: slots, response, &effects)
        case .query(let peer, let slots):
            queryAnswered(by: peer, requested: slots, response, &effects)
        case .pull(let peer, let request):
            pulled(id, from: peer, request: request, response)
        case nil:
            break  // The call was made under an earlier placement.
        }
    }

    // MARK: Placement changes

    private mutating func replace(by next: Placement, present: [PeerID], _ effects: inout [Effect]) {
        self.present = present
        if next.digest == placement.digest, !placement.isEmpty {
            return
        }

        let index = next.index(of: me)
        let closers = [placement.digest]
        var shared = Set<VoterList>()  // Used only for lookups.
        for slot in configuration.slots {
            leave(slot, closers: closers, shared: &shared)
            guard let index, next.isReplica(index, of: slot, copies: quorumSizes.copies) else {
                assignedSlots.remove(slot)
                continue
            }
            assignedSlots.insert(slot)
            guard !storedSlots.contains(slot) else { continue }
            storedSlots.insert(slot)
            effects.append(.adopt(slot))
        }

        begin(next)
        for slot in configuration.slots where assignedSlots.contains(slot) {
            reconsider(slot, &effects)
        }
    }

    /// Switches to a placement, and resets all state that is valid only under one placement.
    private mutating func begin(_ next: Placement) {
        placement = next
        adoptedAt = now.reading
        placementChangedAt = now
        placementTime = adoptedAt
        votedAt = .zero
        resealAt = now + configuration.sealInterval
        hasStoppedWaiting = configuration.voterWaitTime <= .zero

        voting = SlotSet()
        fullyMergedSlots = SlotSet()
        bootstrappedSlots = SlotSet()
        handedOffSlots = SlotSet()
        sealedByOthers = SlotSet()

        responses = SortedMap()
        latestVotes = [ClockReading](repeating: .zero, count: configuration.slotRange.upperBound)
        lowestPeerPlacementTime = .max
        sealRetryAt = SortedMap()
        pendingSeals = SortedMap()

        calls = [:]
        sources = SortedMap()
        sourcesLeft = [UInt8](repeating: 0, count: configuration.slotRange.upperBound)
    }

    /// Leaves the slot's current voter list. The list is recorded as open if this peer voted in it, or if another peer may have done so.
    private mutating func leave(_ slot: Slot, closers: [UInt64], shared: inout Set<VoterList>) {
        let isVoting = voting.contains(slot)
        if isVoting {
            // If this peer has every earlier write, only the lists in which it voted still matter.
            if fullyMergedSlots.contains(slot) {
                lists[slot.index].dropUnvoted()
            }
            lists[slot.index].close(by: closers)
        }
        guard isVoting || sealedByOthers.contains(slot) else { return }
        slotsWithLists.insert(slot)
        lists[slot.index].leave(
            voters(slot),
            adoptedAt: adoptedAt,
            since: placementTime,
            placement: placement.digest,
            votedAt: isVoting ? votedAt : nil,
            shared: &shared
        )
    }

    // MARK: Responding to seals

    /// Responds to a seal. Returns `nil` if the placements differ or a slot would have too many lists. The sender then retries later.
    package mutating func answer(_ seal: Seal) -> SealResponse? {
        guard seal.placement == placement.digest else { return nil }
        var response = SealResponse(voting: voting.intersection(seal.slots))
        if seal.isQuery {
            return response
        }
        guard hasRoom(for: seal.lists) else { return nil }

        recordSeal(seal)
        placementTime = max(placementTime, seal.since)

        response.since = placementTime
        response.previouslyVoted = previouslyVotedSlots.intersection(seal.slots)
        response.empty = seal.slots.subtracting(storedSlots)
        response.bootstrapped = bootstrappedSlots.intersection(response.voting)
        var groups = ListGroups()
        for slot in seal.slots.slots {
            groups.add(lists[slot.index], slot)
            response.discardTimes.insert(slot, since: discardedAt[slot.index])
        }
        response.lists = groups.lists
        return response
    }

    /// Whether no slot would exceed `listsMax`. The slots on which this peer is voting do not record the lists, so they always have room.
    private func hasRoom(for reported: [OpenList]) -> Bool {
        for openList in reported {
            for slot in openList.slots where !voting.contains(slot) {
                guard lists[slot.index].hasRoom(for: openList.list, limit: configuration.listsMax) else { return false }
            }
        }
        return true
    }

    /// Records the seal's voter lists, and notes that its sender may start voting.
    private mutating func recordSeal(_ seal: Seal) {
        // If the cluster is large enough, the sender may start the slots without earlier votes empty.
        if hasMinimumPeers {
            sealedByOthers.formUnion(seal.slots.subtracting(previouslyVotedSlots))
        }

        var changed = SlotSet()
        for openList in seal.lists {
            for slot in openList.slots where seal.slots.contains(slot) {
                sealedByOthers.insert(slot)
                if voting.contains(slot) {
                    continue
                }
                slotsWithLists.insert(slot)
                let hasChanged = lists[slot.index].merge(openList.list)
                if hasChanged, assignedSlots.contains(slot) {
                    changed.insert(slot)
                }
            }
        }
        listsChanged(changed)
    }
}
