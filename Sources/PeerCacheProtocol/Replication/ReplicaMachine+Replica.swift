package import PeerCacheCore

/// Keeps replicas in sync with their owners (`protocol.md, "Replicas"`).
extension ReplicaMachine {
    /// The state of polling one member. An owner is polled until it serves the slots. A new replica is polled until it has copied them.
    struct OwnerPoll: Sendable {
        var slots = SlotSet()
        var call: CallID?
        var sentAt = Instant.zero
        var dueAt = Instant.zero
    }

    // MARK: On the replica

    /// Keeps this peer's copies of these slots unchanged until each slot's owner has started serving it.
    mutating func awaitOwner(of slots: [Slot], _ effects: inout [Effect]) {
        for slot in slots {
            enter(.awaitingOwner, slot, &effects)
            states[slot].hasAwaitedReplicas = false
            startPolling(rank: 0, about: slot)
        }
    }

    /// Keeps this peer's entries until the slot's new replicas have copied the slot. Otherwise the owner would have the only copy for a
    /// while, and one crash would lose the slot. The replicas are polled one by one, starting with the last in the preference list.
    /// - Returns: Whether there is anything to wait for.
    private mutating func awaitReplicas(of slot: Slot, _ effects: inout [Effect]) -> Bool {
        guard !states[slot].hasAwaitedReplicas else { return false }
        guard var copy = states[slot].copy, copy.isComplete, !copy.isStale else { return false }

        // Find the `copies` options of the replicated caches that this peer stored at its old rank, but not at its new rank.
        let rank = states[slot].rank
        let lostCopyCounts = copies.filter { $0 > 1 && copy.rank < $0 && $0 <= rank }
        guard let fewest = lostCopyCounts.first, let most = lostCopyCounts.last else { return false }

        // Release the single-copy caches now, because this peer gets no more writes to them. Suppose that it kept them and the owner
        // crashed. No replica would have the newer writes, so the next takeover could bring back this peer's outdated entries.
        if copy.rank == 0, copies.first == 1 {
            effects.append(.store(slot, .release(rank: 1)))
        }
        copy.rank = UInt8(clamping: fewest - 1)
        copy.isLastOwner = false
        states[slot].copy = copy
        states[slot].hasAwaitedReplicas = true

        let lastRank = placement.peerIndices(of: slot, copies: most).count - 1
        poll(rank: lastRank, about: slot)
        return true
    }

    private mutating func poll(rank: Int, about slot: Slot) {
        stopPolling(about: slot)
        startPolling(rank: rank, about: slot)
    }

    private mutating func startPolling(rank: Int, about slot: Slot) {
        states[slot].awaitedRank = rank
        states[slot].call = nil
        guard let member = placement.lastPeer(of: slot, copies: rank + 1) else { return }
        polls.change(member, default: OwnerPoll()) { $0.slots.insert(slot) }
    }

    mutating func stopPolling(about slot: Slot) {
        guard let member = placement.lastPeer(of: slot, copies: states[slot].awaitedRank + 1) else { return }
        polls.change(member) { $0.slots.remove(slot) }
    }

    mutating func pollOwners(_ effects: inout [Effect]) {
        polls.removeAll { _, poll in poll.slots.isEmpty && poll.call == nil }
        for owner in polls.keys {
            guard let poll = polls[owner], poll.call == nil, poll.dueAt <= now else { continue }
            let id = send(.report(poll.slots, placement: placement.digest), to: owner, as: .ownerReport(owner, poll.slots), &effects)
            for slot in poll.slots.slots {
                states[slot].call = id
            }
            polls.change(owner) { poll in
                poll.call = id
                poll.sentAt = now
            }
        }
    }

    mutating func ownerReported(
        _ id: CallID,
        by member: PeerID,
        _ report: SlotReport?,
        about slots: SlotSet,
        isEmpty: (Slot) -> Bool,
        _ effects: inout [Effect]
    ) {
        guard let sentAt = polls[member]?.sentAt, polls[member]?.call == id else { return }

        let delay: Duration
        if report == nil {
            delay = configuration.placementMismatchRetry
        } else {
            // Poll a slow member less often, because building reports takes time away from that member's transfers.
            let responseTime = now - sentAt
            delay = max(configuration.ownerPollInterval, responseTime * 2)
        }
        polls.change(member) { poll in
            poll.call = nil
            poll.dueAt = now + delay
        }

        guard let report else { return }
        for slot in slots.slots where states[slot].call == id {
            // A rank above zero means that the member is a new replica. Once it has caught up, move on towards the owner.
            if states[slot].awaitedRank > 0 {
                if report[slot]?.isCatchingUp != true {
                    poll(rank: states[slot].awaitedRank - 1, about: slot)
                }
            } else if let remote = report[slot], remote.isServing {
                let isAwaitingReplicas = awaitReplicas(of: slot, &effects)
                if !isAwaitingReplicas {
                    follow(remote, of: member, in: slot, isEmpty: isEmpty, &effects)
                }
            }
        }
    }

    /// Syncs with an owner that now serves the slot. Discards the entries that this peer no longer replicates, and copies those it lacks.
    private mutating func follow(_ remote: SlotCopy, of owner: PeerID, in slot: Slot, isEmpty: (Slot) -> Bool, _ effects: inout [Effect]) {
        let rank = states[slot].rank
        // If this peer is no longer a replica of any cache, it can now discard the slot.
        guard var own = states[slot].copy, rank < maxCopies else {
            states[slot].copy = nil
            states[slot].needsTransfer = false
            enter(.absent, slot, &effects)
            effects.append(.store(slot, .discard))
            return
        }

        if let fewest = copies.first, rank >= fewest, rank > own.rank {
            effects.append(.store(slot, .release(rank: Int(rank))))
        }
        own.rank = max(own.rank, rank)
        own.isLastOwner = false
        states[slot].copy = own

        var plan = TransferPlan(result: SlotCopy(origin: remote.origin, term: remote.term, rank: rank, isComplete: true))
        plan.result.previousTerm = remote.previousTerm
        let hasCurrentTerm = own.term != .zero && (own.term == remote.term || own.term == remote.previousTerm)
        let isInSync = hasCurrentTerm && !states[slot].needsTransfer
        let hasNothingToCopy = isInSync || (remote.isEmpty && isEmpty(slot))
        if !hasNothingToCopy {
            states[slot].needsTransfer = true
            enter(.copying, slot, &effects)
            plan.steps = [TransferPlan.Step(owner, .replace(keepingSince: now.reading))]
        }
        start(plan, for: slot, &effects)
    }

    /// Records that this peer's copies may have missed writes. Such copies do not serve reads, and a new owner does not choose them.
    mutating func markStale(_ slots: SlotSet, reportedBy reporter: PeerID, _ effects: inout [Effect]) {
        var replicated: [Slot] = []
        var affectsTakeover = false
        for slot in slots.slots {
            guard let copy = states[slot].copy else { continue }
            // If this peer was the slot's last owner, only the new owner can have newer writes. Ignore reports from any other peer.
            if copy.isLastOwner, reporter == me || placement.owner(of: slot) != reporter {
                continue
            }
            states[slot].copy?.isStale = true
            // A peer reports itself if it was declared dead. Other peers have then confirmed writes in its place.
            let wasReplica = copy.isStale ? copy.wasReplicaThroughout : copy.isComplete
            let wasReplicaThroughout = wasReplica && reporter != me
            states[slot].copy?.wasReplicaThroughout = wasReplicaThroughout
            states[slot].needsTransfer = true
            if states[slot].rank == 0 {
                affectsTakeover = true
            } else {
                replicated.append(slot)
            }
        }
        awaitOwner(of: replicated, &effects)
        if affectsTakeover {
            restartTakeover(&effects)
        }
    }

    // MARK: On the owner

    /// Records that a write could not be sent to a replica. The replica is notified later that its copy of the slot is stale.
    package mutating func markDirty(_ slot: Slot, at peer: PeerID) {
        guard peer != me, present.contains(peer) else { return }
        missed.insert(slot, for: peer)
        scheduleComparison(slot, at: peer)
    }

    /// For each replica, the slots in which it missed writes. A slot stays listed until the replica has acknowledged the notice.
    var unacknowledgedMisses: SortedMap<PeerID, SlotSet> {
        var all = missed
        // The order does not matter.
        for case .missed(let peer, let slots) in calls.values {
            all.change(peer, default: SlotSet()) { $0.formUnion(slots) }
        }
        return all
    }

    /// Whether a replica may have taken over the slot while this peer was out of contact. Such a replica must not be told that it missed
    /// writes. It would mark its newer copy as stale, and the next takeover would start from this peer's older copy.
    private func mayBeSuccessor(_ peer: PeerID, in slot: Slot) -> Bool {
        guard !placement.isEmpty, let own = states[slot].copy, own.isLastOwner else { return false }
        if let remote = takeover?.reports[peer]?[slot] {
            return remote.origin != own.origin || remote.term > own.term
        }
        return states[slot].needsTransfer || states[slot].phase == .takingOver || newMembers.contains(peer)
    }

    mutating func sendMissedNotices(_ effects: inout [Effect]) {
        guard !missed.isEmpty else { return }
        if let nextMissedNotice, now < nextMissedNotice {
            return
        }
        nextMissedNotice = now + configuration.retryAfter
        let all = missed
        missed = SortedMap()
        for (peer, slots) in all {
            var due = SlotSet()
            for slot in slots.slots {
                if mayBeSuccessor(peer, in: slot) {
                    missed.insert(slot, for: peer)
                } else {
                    due.insert(slot)
                }
            }
            if !due.isEmpty {
                send(.missed(due, placement: placement.digest), to: peer, as: .missed(peer, due), &effects)
            }
        }
    }
}
