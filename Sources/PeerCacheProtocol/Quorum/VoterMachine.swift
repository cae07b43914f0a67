package import PeerCacheCore

/// Decides when this peer may vote on its slots of strict caches. After a change of the placement it does so only when enough of those that voted
/// before have left their lists, so that nobody can read or write there any more, and when what they knew is here
/// (`Protocol.md, "Voters of strict caches"`).
///
/// A pure state machine: it reads no clock and touches neither store nor network. One per peer and ``QuorumScheme``. After the
/// reconfiguration of Viewstamped Replication (Liskov and Cowling, 2012), for each slot by itself and without a leader.
package struct VoterMachine: Sendable {
    package let scheme: QuorumScheme
    let me: PeerID
    let configuration: VoterConfiguration

    package internal(set) var placement = Placement.empty
    /// Clock at which the placement was taken.
    var entered: UInt64 = 0
    /// The later of that clock and of the latest vote under a former placement that this peer, or one that asked it, has heard of.
    var since: UInt64 = 0
    /// Clock of the last vote under the placement.
    var votedAt: UInt64 = 0
    var enteredAt = Instant.zero
    var present: [PeerID] = []
    /// Slots in whose lists this peer is.
    package internal(set) var mine = SlotSet()
    /// Slots on which it votes.
    package internal(set) var voting = SlotSet()
    /// Slots on which another peer may vote under the present placement, as it has asked this one to leave the former lists.
    var mayBeOpen = SlotSet()
    /// By slot: lists of former placements in which somebody may still vote. A peer that votes keeps the lists that it saw closed until all voters
    /// vote, as it must name them to the others.
    package var lists: [OpenLists]
    /// Slots on which this peer votes and for which it fetched everything that any voter knew.
    var knowing = SlotSet()
    /// Slots that have entries in ``lists``.
    var listed = SlotSet()
    /// Slots whose voters, all of them other peers, have all said that they vote.
    var left = SlotSet()
    /// Slots of which something is held.
    package internal(set) var held = SlotSet()
    /// Clock at which what was held was forgotten; 0: never.
    var forgottenAt: [UInt64]
    /// Slots on which somebody has voted under a former placement, as far as this peer knows.
    var founded = SlotSet()
    /// Slots on which this peer votes because nobody ever had.
    var founding = SlotSet()

    // Answers under the present placement.
    var told = SortedMap<PeerID, Told>()
    /// By slot: clock of the latest vote that an answer names.
    var latestVotes: [UInt64]
    /// The lowest ``Told/since`` of all peers.
    var leastSince = UInt64.max
    var toAsk = SortedMap<PeerID, SlotSet>()
    var retryAt = SortedMap<PeerID, Instant>()
    var askAgainAt: Instant?
    var timesAsked = 0
    /// This peer has gone on without those that have not answered under this placement.
    var hasGoneOn = false

    // What is fetched before a vote.
    /// Slots for which everything is fetched that any voter knows.
    var fetchesAll = SlotSet()
    var sources = SortedMap<PeerID, SlotQueue>()
    /// Sources that a slot still waits for; 0: it is not being fetched.
    var sourcesLeft: [UInt8]

    // What was lost.
    var queryAt: Instant?

    var calls: [CallID: Call] = [:]  // looked up, never iterated but for its values' sets
    var lastCall: CallID = 0
    var now = Instant.zero

    /// What a peer answered under the present placement.
    struct Told: Sendable {
        var sealed = SlotSet()
        var voting = SlotSet()
        var founding = SlotSet()
        var empty = SlotSet()
        /// The latest ``SealAnswer/since``.
        var since: UInt64 = 0
        /// From the last answer about each slot.
        var times: [(slots: SlotSet, forgotten: [SlotsSince])] = []
        /// Lists that it was in, by ``VoterList/votersSum``, as there may be hundreds. Looked up, never iterated.
        private var named: [UInt64: [(list: VoterList, slots: SlotSet)]] = [:]

        func forgottenAt(_ slot: Slot) -> UInt64 { times.first { $0.slots.contains(slot) }?.forgotten[slot] ?? 0 }

        mutating func note(_ forgotten: [SlotsSince], of slots: SlotSet) {
            for position in times.indices { times[position].slots.subtract(slots) }
            times.removeAll { $0.slots.isEmpty }
            times.append((slots, forgotten))
        }

        func named(_ list: VoterList, _ slot: Slot) -> VoterList? {
            named[list.votersSum]?.first { $0.slots.contains(slot) && $0.list.voters == list.voters }?.list
        }

        mutating func note(_ open: OpenList) {
            let sum = open.list.votersSum
            var same = named.removeValue(forKey: sum) ?? []
            for position in same.indices where same[position].list.voters == open.list.voters {
                // Most lists have far fewer slots than a set has words.
                for slot in open.slots { same[position].slots.remove(slot) }
            }
            same.removeAll { $0.slots.isEmpty }
            if let position = same.firstIndex(where: { $0.list == open.list }) {
                for slot in open.slots { same[position].slots.insert(slot) }
            } else {
                same.append((open.list, SlotSet(open.slots)))
            }
            named[sum] = same
        }
    }

    enum Call: Sendable {
        case seal(PeerID, SlotSet)
        case query(PeerID, SlotSet)
        case pull(PeerID, PullRequest)
    }

    package init(_ configuration: VoterConfiguration, scheme: QuorumScheme, me: PeerID) {
        (self.configuration, self.scheme, self.me) = (configuration, scheme, me)
        lists = Array(repeating: OpenLists(), count: configuration.slotRange.upperBound)
        forgottenAt = Array(repeating: 0, count: configuration.slotRange.upperBound)
        sourcesLeft = Array(repeating: 0, count: configuration.slotRange.upperBound)
        latestVotes = Array(repeating: 0, count: configuration.slotRange.upperBound)
    }

    /// As if made anew, with another id; answers to earlier calls count for nothing.
    package mutating func startOver(as me: PeerID) {
        let last = lastCall
        self = VoterMachine(configuration, scheme: scheme, me: me)
        lastCall = last
    }

    /// Takes one input and appends what the shell must do. O(slots of this peer) with each placement, else O(slots of the answer).
    package mutating func handle(_ input: Input, now time: Instant, into effects: inout [Effect]) {
        now = max(now, time)
        let before = voting
        switch input {
        case .placement(let placement, let present): replace(by: placement, present: present, &effects)
        case .answered(let id, let answer): answered(id, answer, &effects)
        case .tick:
            resetSilent(&effects)
            askAgain()
            goOn(&effects)
        }
        ask(&effects)
        fetch(&effects)
        if silentCount == 0, voting != before { queryAt = nil }
        query(&effects)
        let isNew = if case .placement = input { true } else { false }
        if isNew || voting != before { effects.append(.votes(voting)) }
    }

    /// Slots in whose lists this peer is, and on which it does not vote.
    package var silentCount: Int { mine.count - voting.count }

    var silent: SlotSet { mine.subtracting(voting) }

    /// Slots that this peer lost and whose new voters do not all vote yet. O(slots).
    package var owedCount: Int {
        placement.isEmpty ? 0 : held.subtracting(mine).count  // nobody would take it
    }

    /// Something is under way that wants ticks every few milliseconds.
    package var isBusy: Bool { silentCount > 0 }

    func voters(_ slot: Slot) -> [PeerID] { placement.peers(of: slot, copies: scheme.copies) }

    mutating func call(_ question: Question, of peer: PeerID, as call: Call, _ effects: inout [Effect]) {
        lastCall += 1
        calls[lastCall] = call
        effects.append(.call(lastCall, question, to: peer))
    }

    private mutating func answered(_ id: CallID, _ answer: Answer, _ effects: inout [Effect]) {
        switch calls.removeValue(forKey: id) {
        case .seal(let peer, let slots): sealAnswered(by: peer, asked: slots, answer, &effects)
        case .query(let peer, let slots): queryAnswered(by: peer, asked: slots, answer, &effects)
        case .pull(let peer, let request): pulled(id, from: peer, request: request, answer, &effects)
        case nil: break  // asked under a placement of before
        }
    }

    // MARK: A new placement

    private mutating func replace(by next: Placement, present: [PeerID], _ effects: inout [Effect]) {
        self.present = present
        if next.digest == placement.digest, !placement.isEmpty { return }
        let index = next.index(of: me)
        let closers = [placement.digest]
        var shared = Set<VoterList>()  // Used only for lookups.
        for slot in configuration.slots {
            leave(slot, closers: closers, shared: &shared)
            guard let index, next.isHolder(index, of: slot, copies: scheme.copies) else {
                mine.remove(slot)
                continue
            }
            mine.insert(slot)
            guard !held.contains(slot) else { continue }
            held.insert(slot)
            effects.append(.adopt(slot))
        }
        placement = next
        (entered, enteredAt) = (now.hlc, now)
        (since, votedAt) = (entered, 0)
        askAgainAt = now + configuration.askAgainEvery
        hasGoneOn = configuration.gatherFor <= .zero
        voting = SlotSet()
        knowing = SlotSet()
        founding = SlotSet()
        left = SlotSet()
        mayBeOpen = SlotSet()
        told = SortedMap()
        latestVotes = [UInt64](repeating: 0, count: configuration.slotRange.upperBound)
        leastSince = .max
        retryAt = SortedMap()
        calls = [:]
        sources = SortedMap()
        sourcesLeft = [UInt8](repeating: 0, count: configuration.slotRange.upperBound)
        toAsk = SortedMap()
        for slot in configuration.slots where mine.contains(slot) { reconsider(slot, &effects) }
    }

    /// Notes what may be going on under the placement that is about to go.
    private mutating func leave(_ slot: Slot, closers: [UInt64], shared: inout Set<VoterList>) {
        let isVoting = voting.contains(slot)
        if isVoting {
            // If this peer knows all that came before, only the lists in which it voted itself still matter.
            if knowing.contains(slot) { lists[slot.index].dropUnvoted() }
            lists[slot.index].close(by: closers)
        }
        guard isVoting || mayBeOpen.contains(slot) else { return }
        listed.insert(slot)
        lists[slot.index].leave(
            voters(slot), entered: entered, since: since, placement.digest, votedAt: isVoting ? votedAt : nil, shared: &shared)
    }

    // MARK: Other peers' questions

    /// Answers a seal. Nil: not under this placement, or more is told than fits; ask again later.
    package mutating func answer(_ seal: Seal) -> SealAnswer? {
        guard seal.placement == placement.digest else { return nil }
        var answer = SealAnswer(voting: voting.intersection(seal.slots))
        if seal.isQuery { return answer }
        guard take(seal) else { return nil }
        since = max(since, seal.since)
        answer.since = since
        answer.founded = founded.intersection(seal.slots)
        answer.empty = seal.slots.subtracting(held)
        answer.founding = founding.intersection(answer.voting)
        var groups = ListGroups()
        for slot in seal.slots.slots {
            groups.add(lists[slot.index], slot)
            answer.forgotten.insert(slot, since: forgottenAt[slot.index])
        }
        answer.lists = groups.lists
        return answer
    }

    /// Remembers that the asker may vote soon, and the lists that it knows of. False: there is no room for them.
    private mutating func take(_ seal: Seal) -> Bool {
        for open in seal.lists {
            for slot in open.slots where lists[slot.index].lists.count >= configuration.listsMax {
                if lists[slot.index][open.list.voters] == nil, !voting.contains(slot) { return false }
            }
        }
        let mayFound = present.count + 1 >= configuration.minimumPeers
        if mayFound { mayBeOpen.formUnion(seal.slots.subtracting(founded)) }
        var changed = SlotSet()
        for open in seal.lists {
            for slot in open.slots where seal.slots.contains(slot) {
                mayBeOpen.insert(slot)
                if voting.contains(slot) { continue }
                listed.insert(slot)
                if lists[slot.index].hear(open.list), mine.contains(slot) { changed.insert(slot) }
            }
        }
        listsChanged(changed)
        return true
    }
}
