/// Keeps what this peer holds for fast caches in step with the placement: asks the former owners of what it owns to stop acting as such,
/// fetches the slots that it gains, keeps those that it loses until the new owner has them, and repairs what other holders missed
/// (`Protocol.md, "Who holds what, hand-over, repair"`).
///
/// A pure state machine: it reads no clock and touches neither store nor network. One per peer.
package struct ReplicaMachine: Sendable {
    private(set) var me: PeerID
    let configuration: ReplicaConfiguration
    var placement = Placement.empty
    var present: [PeerID] = []
    /// Different numbers of copies of the fast caches here, ascending.
    var copies: [Int] = []
    /// The most voters of a strict cache here. They are compared; what they hold and say is the ``VoterMachine``'s.
    var voters = 0
    /// By slot.
    var states = [SlotState](repeating: SlotState(), count: Slot.count)

    /// Clock at which the first of all peers started that this one has been with; nil: it has been with none.
    var eldest: UInt64?
    /// Members that went without leaving, the latest last: they may live on the other side of a division.
    var vanished: [PeerID] = []
    static let vanishedMax = 1_024

    // Claims.
    var claim: Claim?
    /// Slots to be claimed when the claim under way is over.
    var toClaim = SlotSet()
    var claimNextAt: Instant?
    /// What others hold, by their last answers.
    var answers = SortedMap<PeerID, ClaimAnswer>()
    /// Peers that had not answered when the sources of these slots were chosen. One of them may have been the last owner.
    var unheard = SortedMap<PeerID, SlotSet>()

    // Transfers.
    var sources = SortedMap<PeerID, SlotQueue>()
    /// Bytes that may be fetched now.
    var allowance: Int
    var allowanceAt: Instant?

    // What was lost.
    var lost = LostSlots()
    var askOwnersAt: Instant?
    /// Slots that claimers were told are here, and that have not been let go since.
    var offered = SortedMap<PeerID, SlotSet>()

    // Missed writes.
    /// Holders that are to be told that they missed a write of these slots.
    var missed = SortedMap<PeerID, SlotSet>()
    var tellAt: Instant?
    /// How often a holder has confirmed that it knows.
    var tellsAnswered = 0

    // Repair.
    /// Holders and the slots that are to be compared with theirs.
    var unchecked = SortedMap<PeerID, SlotSet>()
    var suspects: [Suspect] = []
    /// The slot whose turn it is to be compared.
    var repairHand = 0
    var repairAt: Instant?
    var repairsRunning = 0

    var calls: [CallID: Call] = [:]
    var lastCall: CallID = 0
    var now = Instant.zero

    /// Up to so many members everybody is asked and told.
    static let smallCluster = 64

    package init(_ configuration: ReplicaConfiguration = .init(), me: PeerID) {
        self.configuration = configuration
        self.me = me
        allowance = configuration.transferBytesPerSecond
    }

    /// Forgets everything, under another id. Answers to calls of before find nobody.
    package mutating func startOver(as me: PeerID) {
        let last = lastCall
        self = ReplicaMachine(configuration, me: me)
        lastCall = last
    }

    /// Takes one input and appends what the shell must do.
    ///
    /// O(slots that move) where a claim is answered, else O(members); a placement O(slots).
    package mutating func handle(_ input: Input, now time: Instant, into effects: inout [Effect]) {
        now = max(now, time)
        switch input {
        case .placement(let placement, let present, let copies, let voters):
            self.voters = voters
            replace(by: placement, present: present, copies: copies, &effects)
        case .answered(let id, let answer): answered(id, answer, &effects)
        case .returned: returned(&effects)
        case .missed(let slots): heardOfMisses(slots, &effects)
        case .tick: break
        }
        tellOfMisses(&effects)
        advanceClaim(&effects)
        advanceTransfers(&effects)
        advanceLost(&effects)
        advanceRepair(&effects)
    }

    // MARK: What others may know

    /// What this peer answers to a claim under its own placement.
    /// - Parameter isBlank: nothing was ever written to the slot here. Then the slot is named only if it is complete and stays here, so that
    ///   a peer that has just started does not make others doubt what they have.
    package func answer(to slots: SlotSet, of asker: PeerID, isBlank: (Slot) -> Bool) -> ClaimAnswer {
        var answer = ClaimAnswer(missed: untold(of: slots, to: asker))
        for slot in slots.slots {
            let state = states[slot]
            answer.owned.insert(slot, since: state.ownedSince)
            switch state.content {
            case .absent: break
            // A holder that missed a write has nothing that others lack, unless it wrote as the owner.
            case .behind where !state.mayHaveMore: break
            case .incomplete, .doubtful, .behind: if !isBlank(slot) { answer.partial.insert(slot) }
            // It missed nothing that it knows of: who did miss a write need not drop what comes from here.
            case .orphaned where isBlank(slot): break
            case .orphaned:
                answer.complete.insert(slot)
                answer.partial.insert(slot)
            // The asker may still have entries of the slot that are to come here. If it were told that all is here, it would let them go.
            case .complete where unheard[asker]?.contains(slot) == true: answer.partial.insert(slot)
            case .complete where hasOnlyPart(of: slot, for: asker):
                if isBlank(slot) { break }  // of what the asker lacks, nothing is known here
                answer.complete.insert(slot)
                answer.partial.insert(slot)
            case .complete: if isWanted(slot) || !isBlank(slot) { answer.complete.insert(slot) }
            }
        }
        return answer
    }

    /// Whether the asker is to hold caches of fewer copies, too. What is complete here is then also said to be partial.
    private func hasOnlyPart(of slot: Slot, for asker: PeerID) -> Bool {
        let rank = states[slot].rank
        guard copies.count > 1, isWanted(slot), rank >= copies[0] else { return false }
        return placement.rank(of: placement.index(of: asker), in: slot) < rank && !lost.contains(slot)
    }

    /// Whether some fast cache has this peer in the slot's list.
    func isWanted(_ slot: Slot) -> Bool { states[slot].rank < copiesMax }

    /// Whether the slot may be compared with other holders: all that there is is here.
    /// - Parameter isVoting: this peer votes on the slot.
    package func isComparable(_ slot: Slot, isVoting: Bool) -> Bool {
        // What is being gathered for fast caches may be outdated, and a repair would spread it.
        states[slot].content == .complete || (isVoting && states[slot].content == .absent)
    }

    /// Who to ask for a key of a slot that is not complete here: the last owner that holds all that there was, and all that took writes
    /// since. What any of them dropped or removed counts against what the others hold.
    package func holders(of slot: Slot) -> [PeerID] {
        let whole = wholeHolder(of: slot)
        var holders = whole.map { [$0] } ?? []
        for (peer, answer) in zip(answers.keys, answers.values) where answer.partial.contains(slot) && present.contains(peer) {
            // Who holds some caches of the slot, and all of those, has nothing that the other lacks.
            if whole == nil || !answer.complete.contains(slot) { holders.append(peer) }
        }
        return holders
    }

    /// Clock from which on all writes of a slot are this peer's own, while it gathers the rest; nil: it is not the owner.
    package func ownedSince(_ slot: Slot) -> UInt64? {
        let state = states[slot]
        // Whoever has reported a miss may have written as the owner until then.
        return state.rank == 0 && !state.isClaiming && state.ownedSince > 0 ? max(state.ownedSince, state.gatheringSince) : nil
    }

    /// Whether a holder of the slot has not answered the claim yet.
    package func isUnheard(_ slot: Slot) -> Bool {
        guard let claim, claim.slots.contains(slot) else { return false }
        return placement.peers(of: slot, copies: copiesMax).contains { claim.waiting[$0] != nil }
    }

    /// Whether nobody has said yet that it holds all of the slot, and a member still may: ``holders(of:)`` may then lack the one that counts.
    package func awaitsWholeHolder(of slot: Slot) -> Bool {
        let isAsked = claim.map { $0.slots.contains(slot) && !$0.waiting.isEmpty } ?? false
        return (isAsked || toClaim.contains(slot)) && wholeHolder(of: slot) == nil
    }

    /// Whether those that may have more of a slot are being asked what they have, or soon will be.
    package func isClaimed(_ slot: Slot) -> Bool {
        toClaim.contains(slot) || (claim.map { !$0.isSettled && $0.slots.contains(slot) } ?? false)
    }

    /// Of those that hold all that there is, the last owner.
    package func wholeHolder(of slot: Slot) -> PeerID? {
        var (best, since): (PeerID?, UInt64) = (nil, 0)
        for (peer, answer) in zip(answers.keys, answers.values) where answer.isWhole(slot) && present.contains(peer) {
            let owned = answer.owned[slot]
            if best == nil || owned > since { (best, since) = (peer, owned) }
        }
        return best
    }

    // MARK: How far it is

    /// Slots that are claimed or fetched.
    package var unsettledCount: Int {
        states.count { $0.isClaiming || ($0.rank < copiesMax && $0.content != .complete) }
    }

    /// Lost slots whose new owner has not said that it holds them.
    package var owedCount: Int { lost.owedCount }

    /// Slots of which a holder missed a write and does not know it.
    package var dirtyCount: Int { untold.values.reduce(0) { $0 + $1.count } }

    /// Something is under way that wants ticks every few milliseconds.
    package var isBusy: Bool {
        claim != nil || !toClaim.isEmpty || !sources.isEmpty || owedCount > 0 || !lost.unneeded.isEmpty || !suspects.isEmpty
    }

    // MARK: Calls

    enum Call: Sendable {
        case claim(PeerID)
        case status(PeerID, placement: UInt64, tells: Int)
        case pull(PeerID, PullRequest)
        case rest(PeerID, SlotSet)
        case compare(PeerID, [BucketIndex], isSecond: Bool)
        case repair(PeerID, BucketIndex)
        case missed(PeerID, SlotSet)
    }

    @discardableResult mutating func ask(_ question: Question, of peer: PeerID, as call: Call, _ effects: inout [Effect]) -> CallID {
        lastCall += 1
        calls[lastCall] = call
        effects.append(.call(lastCall, question, to: peer))
        return lastCall
    }

    private mutating func answered(_ id: CallID, _ answer: Answer, _ effects: inout [Effect]) {
        switch calls.removeValue(forKey: id) {
        case .claim(let peer): claimAnswered(id, by: peer, answer, &effects)
        case .status(let peer, let digest, let tells):
            // If a holder was told meanwhile that it missed a write, this answer may be older than that, and say that it has all.
            if digest == placement.digest, tells == tellsAnswered { ownerAnswered(peer, answer) }
        case .pull(let peer, let request): pulled(id, from: peer, request: request, answer, &effects)
        case .rest(let peer, let slots): restAnswered(id, by: peer, asked: slots, answer, &effects)
        case .compare(let peer, let buckets, let isSecond): compared(buckets, with: peer, isSecond: isSecond, answer)
        case .repair(let peer, let bucket):
            repairsRunning -= 1
            if case .repaired(let bytes) = answer { allowance -= bytes } else { check([bucket], at: peer) }
        case .missed(let peer, let slots): missesTold(to: peer, about: slots, answer)
        case nil: break
        }
    }
}
