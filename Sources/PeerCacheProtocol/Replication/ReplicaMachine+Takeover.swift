package import PeerCacheCore

/// Takes over slots. The new owner fences the other members, fetches the best copy, and then serves (`protocol.md, "Takeover"`).
extension ReplicaMachine {
    /// One round of asking the members to report their copies. It has no timeout, because an unresponsive member may still be acting as the
    /// owner. The round ends when every member has answered. It starts over if the failure detector changes the placement.
    struct Takeover: Sendable {
        enum Request: Hashable, Sendable {
            case due(Instant)
            case sent(CallID)
        }

        /// The slots that are being taken over and have no plan yet. If there are none, the round only checks the copies of new members.
        var slots = SlotSet()
        /// All slots that this peer owns. New members are asked about these.
        var owned = SlotSet()
        var pending = SortedMap<PeerID, Request>()
        var reports = SortedMap<PeerID, SlotReport>()
        /// The time from which orderly handoffs proceed without the pending reports.
        var reportsDueAt = Instant.zero
        /// For each previous owner, the slots that it has handed off in order, according to the reports so far.
        var handedOff = SortedMap<PeerID, SlotSet>()
    }

    /// In a cluster of up to this size, a takeover asks every member for a report.
    private static let smallClusterMax = 64

    /// The members whose reports or data the unserved slots are waiting for, in ID order. It is empty while the lease has lapsed.
    package var membersAwaitedByTakeover: [PeerID] {
        guard leaseStatus != .lapsed else { return [] }
        var awaited = Set<PeerID>()
        if let takeover, !takeover.slots.isEmpty {
            awaited.formUnion(takeover.pending.keys)
        }
        for (peer, source) in sources where !source.owned.isEmpty {
            awaited.insert(peer)
        }
        for case (let id, .pull(let peer, let request, _)) in calls {
            if request.slots.contains(where: { states[$0].call == id && states[$0].phase == .takingOver }) {
                awaited.insert(peer)
            }
        }
        return awaited.sorted()
    }

    mutating func leaseStatusChanged(to status: OwnershipLease.Status, _ effects: inout [Effect]) {
        leaseStatus = status
        servingSince = nil
        // Other members may have taken over this peer's slots while it did not hold the lease.
        retakeOwnedSlots(&effects)
    }

    /// Call this after a long pause. Marks this peer's copies as possibly outdated until they are compared with the other members' copies.
    mutating func markDormant(_ effects: inout [Effect]) {
        for slot in Slot.all {
            states[slot].copy?.isDormant = true
        }
        let replicated = Slot.all.filter { states[$0].copy != nil && states[$0].rank != Rank.owner }
        awaitOwner(of: replicated, &effects)
        retakeOwnedSlots(&effects)
    }

    /// Stops serving until the other members have confirmed that this peer's copies are still the best ones.
    mutating func retakeOwnedSlots(_ effects: inout [Effect]) {
        handoffs = Handoffs()
        for slot in Slot.all where states[slot].phase == .owner {
            states[slot].needsTransfer = true
            enter(.takingOver, slot, &effects)
        }
        for slot in Slot.all {
            distrustPromotedReplica(slot, &effects)
        }
        restartTakeover(&effects)
    }

    /// Stops reads from a promoted replica, because it may lack more than the failed owner's last writes. This cancels the slot's plan.
    mutating func distrustPromotedReplica(_ slot: Slot, _ effects: inout [Effect]) {
        if states[slot].published == .promotedReplica {
            enter(.takingOver, slot, &effects)
        }
    }

    /// Starts a new round for every slot that is being taken over.
    mutating func restartTakeover(after delay: Duration = .zero, _ effects: inout [Effect]) {
        var round = Takeover()
        round.reportsDueAt = now + delay + configuration.lateReportWait
        for slot in Slot.all where states[slot].rank == Rank.owner {
            round.owned.insert(slot)
            guard states[slot].phase == .takingOver else { continue }
            round.slots.insert(slot)
            // Entering the phase again cancels the plan, which was based on the previous round's reports.
            if states[slot].plan != nil {
                enter(.takingOver, slot, &effects)
            }
        }
        handoffs.keepIncoming(round.slots)
        if round.owned.isEmpty {
            newMembers = []
            unmetMembers = []
        }
        if round.slots.isEmpty {
            previousOwners = []
        }
        for peer in newMembers + membersToQuery(about: round.slots) {
            round.pending[peer] = .due(now + delay)
        }
        let isNeeded = !round.slots.isEmpty || !round.pending.isEmpty
        takeover = isNeeded ? round : nil
    }

    /// In a large cluster, only some members can have copies: previous owners, leaving members, and those in the slots' preference lists.
    private func membersToQuery(about slots: SlotSet) -> [PeerID] {
        if slots.isEmpty {
            return []
        }
        if present.count <= Self.smallClusterMax {
            return present
        }
        var listed = Set<UInt16>()  // Used only for lookups.
        for slot in slots.slots {
            listed.formUnion(placement.peerIndices(of: slot, copies: Placement.ranksMax))
        }
        let candidates = present.filter { peer in
            // A member that is leaving or has stepped back is no longer part of the placement.
            guard let index = placement.index(of: peer) else { return true }
            return listed.contains(UInt16(clamping: index))
        }
        return previousOwners + candidates
    }

    mutating func memberReported(_ id: CallID, by peer: PeerID, _ report: SlotReport?, about slots: SlotSet, _ effects: inout [Effect]) {
        guard takeover?.pending[peer] == .sent(id) else { return }
        guard let report else {
            takeover?.pending[peer] = .due(now + configuration.placementMismatchRetry)
            return
        }
        takeover?.pending[peer] = nil
        takeover?.reports[peer] = report

        if origin != .zero, newMembers.contains(peer), let otherOrigin = report.earliestOrigin(otherThan: origin) {
            effects.append(.repeatInvalidations(since: max(origin, otherOrigin), isYounger: otherOrigin < origin))
        }

        if origin == .zero {
            origin = report.origin
        } else if report.origin != .zero, report.origin < origin {
            // The member belongs to an older group, which this peer now joins.
            origin = report.origin
            retakeOwnedSlots(&effects)
            return
        }

        guard newMembers.contains(peer) else { return }
        newMembers.removeAll { $0 == peer }
        unmetMembers.removeAll { $0 == peer }
        let contested = slots.slots.filter { isContested($0, by: report[$0]) }
        guard !contested.isEmpty else { return }
        handoffs.incoming = SortedMap()
        for slot in contested {
            enter(.takingOver, slot, &effects)
        }
        restartTakeover(&effects)
    }

    /// Whether another member's copy may have writes that this owner lacks.
    private func isContested(_ slot: Slot, by other: SlotCopy?) -> Bool {
        guard let other else { return false }
        // An orderly handoff can have a plan before every member has reported.
        let own = states[slot].phase == .owner ? states[slot].copy : states[slot].plan?.result
        guard let own else { return false }
        if other.isStale {
            return other.origin > own.origin && !other.isEmpty
        }
        if other.origin != .zero, other.origin != own.origin {
            return !other.isEmpty
        }
        return other.term > own.term || (other.isLastOwner && !other.isEmpty)
    }

    mutating func advanceTakeover(isEmpty: (Slot) -> Bool, _ effects: inout [Effect]) {
        guard leaseStatus != .lapsed, let round = takeover else { return }
        for (peer, request) in round.pending {
            guard case .due(let time) = request, time <= now else { continue }
            let slots = newMembers.contains(peer) ? round.owned : round.slots
            let id = send(.report(slots, placement: placement.digest), to: peer, as: .takeoverReport(peer, slots), &effects)
            takeover?.pending[peer] = .sent(id)
        }
        if round.pending.isEmpty {
            finish(round, isEmpty: isEmpty, &effects)
        } else {
            startOrderlyHandoffs(of: round, isEmpty: isEmpty, &effects)
        }
    }

    /// Plans and starts the transfers, after every member has reported its copies.
    private mutating func finish(_ round: Takeover, isEmpty: (Slot) -> Bool, _ effects: inout [Effect]) {
        if mustWaitForMinority(round) {
            restartTakeover(after: configuration.retryAfter, &effects)
            return
        }
        if servingSince == nil {
            servingSince = now.reading
        }
        takeover = nil
        // Peers that start a cluster together have the same placement, so they all choose the same origin.
        if origin == .zero {
            let knownStartTimes = placement.members.lazy.map(\.started).filter { $0 > .zero }
            origin = knownStartTimes.min() ?? now.reading
        }
        startTransfers(of: round.slots, in: round, isEmpty: isEmpty, &effects)
    }

    /// Plans and starts the transfers of these slots, from the reports that the round has received.
    mutating func startTransfers(of slots: SlotSet, in round: Takeover, isEmpty: (Slot) -> Bool, _ effects: inout [Effect]) {
        // For most slots, the members report the same copies. Such slots share a plan, which is computed only once.
        var plans: [[SlotCopy?]: TransferPlan] = [:]  // Used only for lookups.
        for slot in slots.slots {
            guard var own = states[slot].copy else { continue }
            let isProvisional = copyAhead.provisional.contains(slot)
            own.isEmpty = isProvisional || isEmpty(slot)
            let reported = round.reports.values.map { $0[slot] }
            let key = reported + [own]
            var plan = plans[key] ?? makePlan(own: own, reporters: round.reports.keys, reported: reported)
            plans[key] = plan
            if !round.pending.isEmpty {
                // A late member may skip this placement, and never learn that it was not a replica for a while. Its term must not match.
                plan.result.previousTerm = .zero
            }
            if isProvisional, !replacesEveryValue(plan) {
                discardProvisionalEntries(of: slot, &effects)
            }
            if !plan.onlyAddsLastWrites {
                distrustPromotedReplica(slot, &effects)
            }
            prepareOwnCopy(of: slot, for: plan, &effects)
            planRescue(of: slot, for: plan)
            start(plan, for: slot, &effects)
        }
    }

    private func makePlan(own: SlotCopy, reporters: [PeerID], reported: [SlotCopy?]) -> TransferPlan {
        var others: [TransferPlan.PeerCopy] = []
        for (peer, copy) in zip(reporters, reported) {
            if let copy {
                others.append((peer, copy))
            }
        }
        let startTimes = placement.members.map(\.started)
        return TransferPlan(
            takingOver: own,
            as: me,
            others: others,
            origin: origin,
            clock: now.reading,
            termMin: continuedAloneAt,
            startTimes: startTimes,
            joinTimes: joinTimes
        )
    }

    /// Discards what a stale copy may not contribute. The plan can be interrupted, so this also describes the copy for the next plan.
    private mutating func prepareOwnCopy(of slot: Slot, for plan: TransferPlan, _ effects: inout [Effect]) {
        for step in plan.steps {
            if case .mergeStale(_, .replicas) = step.mode {
                states[slot].copy?.markStale()
            }
        }
        guard let coverage = plan.ownCoverage, let own = states[slot].copy else { return }
        effects.append(.store(slot, .keepOnly(coverage)))
        switch coverage {
        case .nothing:
            if own.isStale {
                states[slot].copy?.staleness = .possiblyReplaced
            }
        case .base(let rank):
            states[slot].copy?.rank = max(own.rank, rank)
        case .replicas:
            break
        }
    }
}
