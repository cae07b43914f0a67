internal import PeerCacheCore

/// Seals the former voters of a slot, and starts voting when enough of them have promised to stop.
extension VoterMachine {
    // MARK: Sending seals

    /// Sends the seals for these slots again, because their voter lists have changed. Responses to the earlier seals no longer count.
    mutating func listsChanged(_ slots: SlotSet) {
        if slots.isEmpty {
            return
        }
        responses.updateAll { _, peerState in peerState.sealed.subtract(slots) }
        for id in calls.keys {  // The order does not matter, because each entry is updated independently.
            guard case .seal(let peer, let requested) = calls[id] else { continue }
            calls[id] = .seal(peer, requested.subtracting(slots))
        }
        stopFetching(slots)
        for slot in slots.slots {
            for peer in recipients(slot) {
                pendingSeals.insert(slot, for: peer)
            }
        }
    }

    mutating func reconsider(_ slot: Slot, _ effects: inout [Effect]) {
        for peer in recipients(slot) {
            pendingSeals.insert(slot, for: peer)
        }
        evaluate(slot, &effects)
    }

    /// Returns the peers to seal, which are the slot's current and former voters. If no former voters are known, returns all members.
    private func recipients(_ slot: Slot) -> [PeerID] {
        let open = lists[slot.index].lists
        if open.isEmpty {
            return present
        }
        let current = voters(slot)
        return present.filter { peer in current.contains(peer) || open.contains { $0.voters.contains(peer) } }
    }

    /// Returns the delay between rounds of seals. The delay grows while this peer cannot vote, because the former voters may never return.
    func resealDelay(_ shortest: Duration) -> Duration {
        max(shortest, min((now - placementChangedAt) / 8, shortest * 16))
    }

    /// Repeats the seals periodically, because a peer that was not voting when it responded may be voting now.
    mutating func repeatSeals() {
        guard nonVotingCount > 0, resealAt.map({ $0 <= now }) ?? true else { return }
        resealAt = now + resealDelay(configuration.sealInterval)
        guard
            calls.values.allSatisfy({
                if case .query = $0 {
                    true
                } else {
                    false
                }
            })
        else { return }  // The order does not matter.
        resealCount += 1
        for slot in nonVotingSlots.slots where sourcesLeft[slot.index] == 0 {
            // In every eighth round, seal all members. Some of them may know of old lists that the usual recipients do not know.
            for peer in resealCount % 8 == 0 ? present : recipients(slot) {
                pendingSeals.insert(slot, for: peer)
            }
        }
    }

    mutating func sendSeals(_ effects: inout [Effect]) {
        for peer in pendingSeals.keys {
            guard retryAt[peer].map({ $0 <= now }) ?? true, let slots = pendingSeals[peer] else { continue }
            // Wait for the peer's pending response. Any response can change the lists, and one later seal can cover many such changes.
            if isSealing(peer) {
                continue
            }
            for part in slots.subtracting(voting).intersection(assignedSlots).slots.slices(of: Seal.slotsMax) {
                var groups = ListGroups()
                for slot in part {
                    groups.add(lists[slot.index], slot)
                }
                let set = SlotSet(part)
                let seal = Seal(placement: placement.digest, slots: set, lists: groups.lists, since: since)
                call(.seal(seal), of: peer, as: .seal(peer, set), &effects)
            }
            pendingSeals[peer] = nil
            retryAt[peer] = nil
        }
    }

    private func isSealing(_ peer: PeerID) -> Bool {
        calls.values.contains {
            if case .seal(peer, _) = $0 {
                true
            } else {
                false
            }
        }  // The order does not matter.
    }

    // MARK: Handling responses

    mutating func sealAnswered(by peer: PeerID, requested slots: SlotSet, _ response: Response, _ effects: inout [Effect]) {
        guard case .sealed(let response) = response else {
            if case .placementMismatch = response {
                effects.append(.synchronize(peer))
            }
            for slot in slots.slots where !voting.contains(slot) {
                pendingSeals.insert(slot, for: peer)
            }
            retryAt[peer] = now + configuration.retryAfter
            return
        }
        let voted = response.voting.subtracting(response.bootstrapped).union(response.previouslyVoted)
        self.previouslyVotedSlots.formUnion(voted.intersection(slots))
        note(response, of: peer, about: slots)
        for slot in slots.slots where assignedSlots.contains(slot) && !voting.contains(slot) {
            evaluate(slot, &effects)
        }
    }

    private mutating func note(_ response: SealResponse, of peer: PeerID, about slots: SlotSet) {
        var peerState = responses[peer] ?? PeerResponses()
        peerState.sealed.formUnion(slots)
        peerState.since = max(peerState.since, response.since)
        peerState.voting.formUnion(response.voting.intersection(slots))
        peerState.bootstrappedSlots.formUnion(response.bootstrapped.intersection(slots))
        peerState.empty.formUnion(response.empty.intersection(slots))
        peerState.note(response.discardTimes, of: slots)
        for open in response.lists where open.list.adoptedAt > 0 {
            peerState.note(open)
            guard let latest = open.list.votedAt.max() else { continue }
            for slot in open.slots where slots.contains(slot) {
                latestVotes[slot.index] = max(latestVotes[slot.index], latest)
            }
        }
        responses[peer] = peerState
        minSince = responses.values.reduce(.max) { $1.since > 0 ? min($0, $1.since) : $0 }
        var changed = SlotSet()
        for open in response.lists {
            for slot in open.slots where slots.contains(slot) && !voting.contains(slot) {
                if lists[slot.index].lists.count < configuration.listsMax || lists[slot.index][open.list.voters] != nil {
                    slotsWithLists.insert(slot)
                    if lists[slot.index].merge(open.list) {
                        changed.insert(slot)
                    }
                } else {
                    responses.change(peer) { $0.sealed.remove(slot) }
                    pendingSeals.insert(slot, for: peer)
                    retryAt[peer] = now + configuration.retryAfter
                }
            }
        }
        listsChanged(changed)
    }

    // MARK: Voting

    /// Starts voting on the slot if enough peers have responded. If this peer lacks data, it starts fetching that data first.
    mutating func evaluate(_ slot: Slot, _ effects: inout [Effect]) {
        guard assignedSlots.contains(slot), !voting.contains(slot), sourcesLeft[slot.index] == 0 else { return }
        let all = voters(slot)
        guard hasWaitedForVoters || all.allSatisfy({ $0 == me || responses[$0]?.sealed.contains(slot) == true || !present.contains($0) })
        else { return }
        pendingFullMerges.insert(slot)
        let voters = all.filter { responses[$0]?.voting.contains(slot) == true }
        bootstrappedSlots.remove(slot)
        if voters.count >= quorumSizes.readFrom {
            let chosen = Array(voters.prefix(quorumSizes.readFrom))
            if chosen.allSatisfy({ responses[$0]?.bootstrappedSlots.contains(slot) == true }) {
                bootstrappedSlots.insert(slot)
            }
            return fetch(slot, from: chosen)
        }
        guard mayHaveQuorum(slot) else { return }
        propagateVoteTimes(slot)
        switch decide(slot) {
        case .wait:
            return
        case .fetch(let peers, let isFullMerge):
            if !isFullMerge {
                pendingFullMerges.remove(slot)
            }
            return fetch(slot, from: peers)
        case .noEarlierVotes:
            break
        }
        // Fetch from the peers that are already voting. They also found no earlier votes, so they have every entry.
        if !voters.isEmpty, previouslyVotedSlots.contains(slot) {
            return fetch(slot, from: voters)
        }
        // Start the slot empty if all members confirm that no earlier list has a completed write.
        guard !previouslyVotedSlots.contains(slot) || !lists[slot.index].isEmpty, present.count + 1 >= configuration.minimumPeers,
            present.allSatisfy({ responses[$0]?.sealed.contains(slot) == true })
        else { return }
        effects += [.discard(slot), .adopt(slot)]
        bootstrappedSlots.insert(slot)
        vote(slot)
    }

    private var hasWaitedForVoters: Bool { now - placementChangedAt >= configuration.voterWaitTime }

    mutating func stopWaitingForVoters(_ effects: inout [Effect]) {
        guard !hasStoppedWaiting, hasWaitedForVoters else { return }
        hasStoppedWaiting = true
        for slot in nonVotingSlots.slots {
            evaluate(slot, &effects)
        }
    }

    mutating func vote(_ slot: Slot) {
        voting.insert(slot)
        votedAt = now.hlc
        if pendingFullMerges.contains(slot) {
            fullyMergedSlots.insert(slot)
        }
        if !bootstrappedSlots.contains(slot) {
            previouslyVotedSlots.insert(slot)
        }
        pendingSeals.updateAll { _, slots in slots.remove(slot) }
    }

    /// Restarts slots empty if they have been unavailable for longer than `resetAfter`. This peer stops waiting for their former voters.
    mutating func resetUnavailableSlots(_ effects: inout [Effect]) {
        guard let resetAfter = configuration.resetAfter, nonVotingCount > 0, now - placementChangedAt >= resetAfter,
            present.count + 1 >= configuration.minimumPeers, responses.count + 1 >= configuration.minimumPeers
        else { return }
        for slot in nonVotingSlots.slots where sourcesLeft[slot.index] == 0 {
            effects.append(.reset(slot))
            vote(slot)
        }
    }
}
