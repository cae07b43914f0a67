internal import PeerCacheCore

/// Seals the former voters of a slot, and starts voting once enough of them have left their lists.
extension VoterMachine {
    // MARK: Sending seals

    /// Repeats the seals for slots whose known lists have changed. Responses to the earlier seals no longer count.
    mutating func listsChanged(_ slots: SlotSet) {
        if slots.isEmpty { return }
        told.updateAll { _, told in told.sealed.subtract(slots) }
        for id in calls.keys {  // The order does not matter, because each entry is updated independently.
            guard case .seal(let peer, let requested) = calls[id] else { continue }
            calls[id] = .seal(peer, requested.subtracting(slots))
        }
        stopFetching(slots)
        for slot in slots.slots {
            for peer in recipients(slot) { toAsk.insert(slot, for: peer) }
        }
    }

    mutating func reconsider(_ slot: Slot, _ effects: inout [Effect]) {
        for peer in recipients(slot) { toAsk.insert(slot, for: peer) }
        evaluate(slot, &effects)
    }

    /// Returns the voters of the slot and of its open lists, or all members if no list is known.
    private func recipients(_ slot: Slot) -> [PeerID] {
        let open = lists[slot.index].lists
        if open.isEmpty { return present }
        let current = voters(slot)
        return present.filter { peer in current.contains(peer) || open.contains { $0.voters.contains(peer) } }
    }

    /// Returns the delay between two rounds of seals. It grows while this peer cannot vote, because the voters may be permanently lost.
    func pause(_ shortest: Duration) -> Duration { max(shortest, min((now - enteredAt) / 8, shortest * 16)) }

    /// Repeats the seals periodically, because a peer that was not voting when it responded may be voting now.
    mutating func askAgain() {
        guard silentCount > 0, askAgainAt.map({ $0 <= now }) ?? true else { return }
        askAgainAt = now + pause(configuration.askAgainEvery)
        guard calls.values.allSatisfy({ if case .query = $0 { true } else { false } }) else { return }  // The order does not matter.
        timesAsked += 1
        for slot in silent.slots where sourcesLeft[slot.index] == 0 {
            // Every eighth round goes to all members, in case the voters do not know enough.
            for peer in timesAsked % 8 == 0 ? present : recipients(slot) { toAsk.insert(slot, for: peer) }
        }
    }

    mutating func ask(_ effects: inout [Effect]) {
        for peer in toAsk.keys {
            guard retryAt[peer].map({ $0 <= now }) ?? true, let slots = toAsk[peer] else { continue }
            // Each response can change the lists, and each change repeats the seals. Waiting lets one repetition cover many changes.
            if isSealing(peer) { continue }
            for part in slots.subtracting(voting).intersection(mine).slots.slices(of: Seal.slotsMax) {
                var groups = ListGroups()
                for slot in part { groups.add(lists[slot.index], slot) }
                let set = SlotSet(part)
                let seal = Seal(placement: placement.digest, slots: set, lists: groups.lists, since: since)
                call(.seal(seal), of: peer, as: .seal(peer, set), &effects)
            }
            toAsk[peer] = nil
            retryAt[peer] = nil
        }
    }

    private func isSealing(_ peer: PeerID) -> Bool {
        calls.values.contains { if case .seal(peer, _) = $0 { true } else { false } }  // The order does not matter.
    }

    // MARK: Handling responses

    mutating func sealAnswered(by peer: PeerID, asked slots: SlotSet, _ response: Answer, _ effects: inout [Effect]) {
        guard case .sealed(let response) = response else {
            if case .disagrees = response { effects.append(.synchronize(peer)) }
            for slot in slots.slots where !voting.contains(slot) { toAsk.insert(slot, for: peer) }
            retryAt[peer] = now + configuration.retryAfter
            return
        }
        let founded = response.voting.subtracting(response.founding).union(response.founded)
        self.founded.formUnion(founded.intersection(slots))
        note(response, of: peer, about: slots)
        for slot in slots.slots where mine.contains(slot) && !voting.contains(slot) { evaluate(slot, &effects) }
    }

    private mutating func note(_ response: SealAnswer, of peer: PeerID, about slots: SlotSet) {
        var peerState = told[peer] ?? Told()
        peerState.sealed.formUnion(slots)
        peerState.since = max(peerState.since, response.since)
        peerState.voting.formUnion(response.voting.intersection(slots))
        peerState.founding.formUnion(response.founding.intersection(slots))
        peerState.empty.formUnion(response.empty.intersection(slots))
        peerState.note(response.forgotten, of: slots)
        for open in response.lists where open.list.entered > 0 {
            peerState.note(open)
            guard let latest = open.list.votedAt.max() else { continue }
            for slot in open.slots where slots.contains(slot) {
                latestVotes[slot.index] = max(latestVotes[slot.index], latest)
            }
        }
        told[peer] = peerState
        leastSince = told.values.reduce(.max) { $1.since > 0 ? min($0, $1.since) : $0 }
        var changed = SlotSet()
        for open in response.lists {
            for slot in open.slots where slots.contains(slot) && !voting.contains(slot) {
                if lists[slot.index].lists.count < configuration.listsMax || lists[slot.index][open.list.voters] != nil {
                    listed.insert(slot)
                    if lists[slot.index].hear(open.list) { changed.insert(slot) }
                } else {
                    told.change(peer) { $0.sealed.remove(slot) }
                    toAsk.insert(slot, for: peer)
                    retryAt[peer] = now + configuration.retryAfter
                }
            }
        }
        listsChanged(changed)
    }

    // MARK: Voting

    /// If enough peers have responded, starts voting on the slot or fetches the data that is needed first.
    mutating func evaluate(_ slot: Slot, _ effects: inout [Effect]) {
        guard mine.contains(slot), !voting.contains(slot), sourcesLeft[slot.index] == 0 else { return }
        let all = voters(slot)
        guard hasGathered || all.allSatisfy({ $0 == me || told[$0]?.sealed.contains(slot) == true || !present.contains($0) }) else {
            return
        }
        fetchesAll.insert(slot)
        let voters = all.filter { told[$0]?.voting.contains(slot) == true }
        if voters.count >= scheme.readFrom {
            let chosen = Array(voters.prefix(scheme.readFrom))
            if chosen.allSatisfy({ told[$0]?.founding.contains(slot) == true }) { founding.insert(slot) } else { founding.remove(slot) }
            return fetch(slot, from: chosen)
        }
        founding.remove(slot)
        guard mayBeEnough(slot) else { return }
        dateVotes(slot)
        switch verdict(slot) {
        case .wait: return
        case .fetch(let peers, let isAll):
            if !isAll { fetchesAll.remove(slot) }
            return fetch(slot, from: peers)
        case .nobodyVoted: break
        }
        // The peers that are already voting reached the same conclusion, and have every entry.
        if !voters.isEmpty, founded.contains(slot) { return fetch(slot, from: voters) }
        // If all members confirm that no write can have completed in an earlier list, the slot starts empty.
        guard !founded.contains(slot) || !lists[slot.index].isEmpty, present.count + 1 >= configuration.minimumPeers,
            present.allSatisfy({ told[$0]?.sealed.contains(slot) == true })
        else { return }
        effects += [.forget(slot), .adopt(slot)]
        founding.insert(slot)
        vote(slot)
    }

    private var hasGathered: Bool { now - enteredAt >= configuration.gatherFor }

    /// Stops waiting for the voters that have not responded within `gatherFor`.
    mutating func goOn(_ effects: inout [Effect]) {
        guard !hasGoneOn, hasGathered else { return }
        hasGoneOn = true
        for slot in silent.slots { evaluate(slot, &effects) }
    }

    mutating func vote(_ slot: Slot) {
        voting.insert(slot)
        votedAt = now.hlc
        if fetchesAll.contains(slot) { knowing.insert(slot) }
        if !founding.contains(slot) { founded.insert(slot) }
        toAsk.updateAll { _, slots in slots.remove(slot) }
    }

    /// Restarts the slots that have been unavailable for `resetAfter`, if that is configured, assuming that their voters are lost.
    mutating func resetSilent(_ effects: inout [Effect]) {
        guard let resetAfter = configuration.resetAfter, silentCount > 0, now - enteredAt >= resetAfter,
            present.count + 1 >= configuration.minimumPeers, told.count + 1 >= configuration.minimumPeers
        else { return }
        for slot in silent.slots where sourcesLeft[slot.index] == 0 {
            effects.append(.reset(slot))
            vote(slot)
        }
    }
}
