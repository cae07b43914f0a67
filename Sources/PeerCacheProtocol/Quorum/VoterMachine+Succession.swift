internal import PeerCacheCore

/// Seals the former voters of a slot, and starts voting when enough of them have promised to stop.
extension VoterMachine {
    /// The delay between rounds of seals is the time since the placement changed, divided by this number.
    private static let resealBackoffDivisor = 8
    /// The longest delay between rounds of seals, as a multiple of the shortest.
    private static let resealBackoffMax = 16
    /// One in this many rounds seals all members. Some of them may know of old lists that the usual recipients do not know.
    private static let roundsPerFullReseal = 8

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

    /// Begins the succession of a slot under a new placement. This peer can vote at once if it needs no other peer's response.
    mutating func reconsider(_ slot: Slot, _ effects: inout [Effect]) {
        for peer in recipients(slot) {
            pendingSeals.insert(slot, for: peer)
        }
        evaluate(slot, &effects)
    }

    /// Returns the peers to seal, which are the slot's current and former voters. If no former voters are known, returns all members.
    private func recipients(_ slot: Slot) -> [PeerID] {
        let openLists = lists[slot.index].lists
        if openLists.isEmpty {
            return present
        }
        let current = voters(slot)
        return present.filter { peer in
            current.contains(peer) || openLists.contains { list in list.voters.contains(peer) }
        }
    }

    /// Returns the delay between rounds of seals. The delay grows while this peer cannot vote, because the former voters may never return.
    func resealDelay(_ shortest: Duration) -> Duration {
        let backoff = (now - placementChangedAt) / Self.resealBackoffDivisor
        let longest = shortest * Self.resealBackoffMax
        return max(shortest, min(backoff, longest))
    }

    /// Repeats the seals periodically, because a peer that was not voting when it responded may be voting now.
    mutating func repeatSeals() {
        guard nonVotingCount > 0 else { return }
        if let resealAt, now < resealAt {
            return
        }
        resealAt = now + resealDelay(configuration.sealInterval)

        let hasSealOrPullInFlight = calls.values.contains { !$0.isQuery }
        guard !hasSealOrPullInFlight else { return }

        resealCount += 1
        let sealsAllMembers = resealCount.isMultiple(of: Self.roundsPerFullReseal)
        for slot in nonVotingSlots.slots where sourcesLeft[slot.index] == 0 {
            let peers = sealsAllMembers ? present : recipients(slot)
            for peer in peers {
                pendingSeals.insert(slot, for: peer)
            }
        }
    }

    mutating func sendSeals(_ effects: inout [Effect]) {
        for peer in pendingSeals.keys {
            if let retryTime = sealRetryAt[peer], now < retryTime {
                continue
            }
            // Wait for the peer's pending response. Any response can change the lists, and one later seal can cover many such changes.
            guard !isSealing(peer), let slots = pendingSeals[peer] else { continue }

            let unsettled = slots.intersection(nonVotingSlots)
            // If all slots were sent at once, a slot that a call needs a moment later would queue behind them on both peers.
            let isPaced = now - placementChangedAt < configuration.sealPacingTime
            let limit = isPaced ? Seal.slotsMax : Slot.count
            let awaited = unsettled.intersection(awaitedSlots).first(limit)
            let others = unsettled.subtracting(awaitedSlots).first(limit - awaited.count)
            sendSeals(of: awaited, to: peer, &effects)
            sendSeals(of: others, to: peer, &effects)

            let unsent = unsettled.subtracting(SlotSet(awaited + others))
            pendingSeals[peer] = unsent.isEmpty ? nil : unsent
            sealRetryAt[peer] = nil
        }
    }

    private mutating func sendSeals(of slots: [Slot], to peer: PeerID, _ effects: inout [Effect]) {
        for part in slots.slices(of: Seal.slotsMax) {
            var groups = ListGroups()
            for slot in part {
                groups.add(lists[slot.index], slot)
            }
            let set = SlotSet(Array(part))
            let seal = Seal(placement: placement.digest, slots: set, lists: groups.lists, since: placementTime)
            call(.seal(seal), of: peer, as: .seal(peer, set), &effects)
        }
    }

    private func isSealing(_ peer: PeerID) -> Bool {
        for case .seal(peer, _) in calls.values {
            return true
        }
        return false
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
            sealRetryAt[peer] = now + configuration.retryAfter
            return
        }

        // A slot that the peer started empty is no evidence of an earlier vote.
        let votingAsSuccessor = response.voting.subtracting(response.bootstrapped)
        let voted = votingAsSuccessor.union(response.previouslyVoted)
        previouslyVotedSlots.formUnion(voted.intersection(slots))
        record(response, of: peer, about: slots)
        mergeLists(response.lists, of: peer, about: slots)
        for slot in slots.slots where assignedSlots.contains(slot) && !voting.contains(slot) {
            evaluate(slot, &effects)
        }
    }

    private mutating func record(_ response: SealResponse, of peer: PeerID, about slots: SlotSet) {
        var peerState = responses[peer] ?? PeerResponses()
        peerState.sealed.formUnion(slots)
        peerState.placementTime = max(peerState.placementTime, response.since)
        peerState.voting.formUnion(response.voting.intersection(slots))
        peerState.bootstrappedSlots.formUnion(response.bootstrapped.intersection(slots))
        peerState.empty.formUnion(response.empty.intersection(slots))
        peerState.record(response.discardTimes, of: slots)

        for openList in response.lists where openList.list.wasAdopted {
            peerState.record(openList)
            guard let latest = openList.list.votedAt.max() else { continue }
            for slot in openList.slots where slots.contains(slot) {
                latestVotes[slot.index] = max(latestVotes[slot.index], latest)
            }
        }
        responses[peer] = peerState

        lowestPeerPlacementTime = responses.values.lazy.map(\.placementTime).min() ?? .max
    }

    /// Adds the lists in a response to this peer's open lists. If a slot has no room for a list, the peer is sealed again later.
    private mutating func mergeLists(_ reported: [OpenList], of peer: PeerID, about slots: SlotSet) {
        var changed = SlotSet()
        for openList in reported {
            for slot in openList.slots where slots.contains(slot) && !voting.contains(slot) {
                guard lists[slot.index].hasRoom(for: openList.list, limit: configuration.listsMax) else {
                    responses.change(peer) { $0.sealed.remove(slot) }
                    pendingSeals.insert(slot, for: peer)
                    sealRetryAt[peer] = now + configuration.retryAfter
                    continue
                }
                slotsWithLists.insert(slot)
                let hasChanged = lists[slot.index].merge(openList.list)
                if hasChanged {
                    changed.insert(slot)
                }
            }
        }
        listsChanged(changed)
    }

    // MARK: Voting

    /// Starts voting on the slot if enough peers have responded. If this peer lacks data, it starts fetching that data first.
    mutating func evaluate(_ slot: Slot, _ effects: inout [Effect]) {
        guard assignedSlots.contains(slot), !voting.contains(slot), sourcesLeft[slot.index] == 0 else { return }
        let currentVoters = voters(slot)
        guard hasWaitedForVoters || haveResponded(currentVoters, about: slot) else { return }

        pendingFullMerges.insert(slot)
        bootstrappedSlots.remove(slot)

        // A read quorum of the current voters has every completed write, so the former voters need not be consulted.
        let activeVoters = currentVoters.filter { responses.isVoting($0, on: slot) }
        if activeVoters.count >= quorumSizes.readFrom {
            let readQuorum = Array(activeVoters.prefix(quorumSizes.readFrom))
            if readQuorum.allSatisfy({ responses.hasBootstrapped(slot, at: $0) }) {
                bootstrappedSlots.insert(slot)
            }
            fetch(slot, from: readQuorum)
            return
        }

        guard mayHaveQuorum(slot) else { return }
        propagateVoteTimes(slot)
        switch decide(slot) {
        case .wait:
            break
        case .fetch(let peers, let isFullMerge):
            if !isFullMerge {
                pendingFullMerges.remove(slot)
            }
            fetch(slot, from: peers)
        case .noEarlierVotes:
            startWithoutEarlierVotes(slot, activeVoters: activeVoters, &effects)
        }
    }

    /// Whether all of these peers that can be contacted have answered a seal of the slot.
    private func haveResponded(_ peers: [PeerID], about slot: Slot) -> Bool {
        peers.allSatisfy { peer in
            peer == me || responses.hasSealed(slot, at: peer) || !present.contains(peer)
        }
    }

    private mutating func startWithoutEarlierVotes(_ slot: Slot, activeVoters: [PeerID], _ effects: inout [Effect]) {
        if previouslyVotedSlots.contains(slot) {
            // Fetch from the peers that are already voting. They also found no earlier votes, so they have every entry.
            if !activeVoters.isEmpty {
                fetch(slot, from: activeVoters)
                return
            }
            // Some peer has voted, but its list is unknown, so that list may have completed writes.
            if lists[slot.index].isEmpty {
                return
            }
        }

        // Start the slot empty if all members confirm that no earlier list has a completed write.
        guard hasMinimumPeers, present.allSatisfy({ responses.hasSealed(slot, at: $0) }) else { return }
        effects.append(.discard(slot))
        effects.append(.adopt(slot))
        bootstrappedSlots.insert(slot)
        vote(slot)
    }

    private var hasWaitedForVoters: Bool { now - placementChangedAt >= configuration.voterWaitTime }

    /// Evaluates the waiting slots once more when `voterWaitTime` has passed, because a quorum of responses is now enough.
    mutating func stopWaitingForVoters(_ effects: inout [Effect]) {
        guard !hasStoppedWaiting, hasWaitedForVoters else { return }
        hasStoppedWaiting = true
        for slot in nonVotingSlots.slots {
            evaluate(slot, &effects)
        }
    }

    mutating func vote(_ slot: Slot) {
        voting.insert(slot)
        awaitedSlots.remove(slot)
        votedAt = now.reading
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
        guard let resetAfter = configuration.resetAfter, nonVotingCount > 0 else { return }
        guard now - placementChangedAt >= resetAfter else { return }
        let respondingCount = responses.count + 1  // This peer counts too.
        guard hasMinimumPeers, respondingCount >= configuration.minimumPeers else { return }
        for slot in nonVotingSlots.slots where sourcesLeft[slot.index] == 0 {
            effects.append(.reset(slot))
            vote(slot)
        }
    }
}
