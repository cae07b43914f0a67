internal import PeerCacheCore

/// Decides from the former voters' responses whether this peer may vote on a slot, and from which peers it must first fetch the slot.
extension VoterMachine {
    enum Decision {
        case wait
        /// None of the earlier voter lists has a completed write, so there is nothing to fetch.
        case noEarlierVotes
        /// Enough voters have left every relevant list. If there are no peers to fetch from, the local data is sufficient.
        case fetch([PeerID], isFullMerge: Bool)
    }

    /// The peers that voted under one placement, and the times of their votes if those are known. Several placements can have the same
    /// voter list. `isLast` is true if this placement is the last one under which the peer voted in this list.
    private struct PlacementVotes {
        let placement: UInt64
        var voters: [PeerID] = []
        var voteTimes: [(peer: PeerID, at: UInt64, isLast: Bool)] = []
    }

    /// A summary of the responses from one list's voters.
    private struct ListSummary {
        /// The voters that have left the list, and still have the data that they stored while they were in it.
        var left: [PeerID] = []
        var nonVoterCount = 0
        /// The peers in `left` that did vote, grouped by placement.
        var voted: [PlacementVotes] = []
        /// The number of voters that have left the list and discarded the slot, because a newer list of voters has taken over.
        var discardedCount = 0
    }

    private func summary(of list: VoterList, _ slot: Slot) -> ListSummary {
        var summary = ListSummary()
        for peer in list.voters {
            let own: VoterList?, discardedAt: UInt64
            if peer == me {
                (own, discardedAt) = (list, self.discardedAt[slot.index])
            } else {
                guard let peerState = responses[peer], peerState.sealed.contains(slot) else { continue }
                own = peerState.reportedLists(list, slot)
                discardedAt = peerState.discardedAt(slot)
            }
            guard discardedAt <= own?.adoptedAt ?? 0 else {
                // The peer's discard time is later than the time at which it joined this list. A real discard also drops the list. So if
                // the peer still reports the list, ``SlotsSince`` has only rounded the discard time up, and the peer is not counted.
                if own?.adoptedAt ?? 0 == 0 { summary.discardedCount += 1 }
                continue
            }
            summary.left.append(peer)
            guard let own, !own.votedPlacements.isEmpty else {
                summary.nonVoterCount += 1
                continue
            }
            let isTimed = own.votedAt.count == own.votedPlacements.count
            for (vote, placement) in own.votedPlacements.enumerated() {
                let position = summary.voted.firstIndex { $0.placement == placement } ?? summary.voted.count
                if position == summary.voted.count { summary.voted.append(PlacementVotes(placement: placement)) }
                summary.voted[position].voters.append(peer)
                guard isTimed, own.votedAt[vote] > 0 else { continue }
                summary.voted[position].voteTimes.append((peer, own.votedAt[vote], vote == own.votedPlacements.count - 1))
            }
        }
        return summary
    }

    /// Decides whether enough voters have left each old voter list, and which peers to fetch the slot from. The goal is to find every
    /// completed write. Q is the number of voters that must leave a list (``QuorumSizes/sealQuorum(of:)``).
    ///
    /// Together, any Q voters of a list have every write that completed in that list. If Q of them voted under the same placement, they
    /// also have the writes of older lists. Otherwise the older lists must be consulted too, because a peer that never voted may lack those
    /// writes.
    ///
    /// A peer discards a slot only after the slot's new voters all have the data and are voting. The peer then reports those new voters.
    ///
    /// Before a peer votes, it learns the times of all earlier votes (``propagateVoteTimes(_:)``). Its own vote then gets a later time, so
    /// the times show which list came first. A list can be skipped if Q peers voted after the list's time (``VoterList/since``).
    ///
    /// This method tries twice. The first attempt counts only each peer's most recent vote, because a peer may have forgotten lists that
    /// came between its votes. If that is not enough, the second attempt counts every vote whose time is known. It also fetches the slot
    /// from Q of the peers that cast those votes. Those peers had the data of the forgotten lists when they voted.
    func decide(_ slot: Slot) -> Decision {
        let decision = decide(slot, byEarlierVotes: false)
        if case .wait = decision { return self.decide(slot, byEarlierVotes: true) }
        return decision
    }

    private func decide(_ slot: Slot, byEarlierVotes: Bool) -> Decision {
        let open = lists[slot.index].lists
        let summaries = open.map { self.summary(of: $0, slot) }
        var closed: [UInt64] = [], latest: UInt64 = 0, witnesses: [PeerID] = []
        for (list, summary) in zip(open, summaries) {
            for voted in summary.voted where voted.voters.count >= quorum(list) {
                closed.append(voted.placement)
                let timed = voted.voteTimes.filter { byEarlierVotes || $0.isLast }
                guard timed.count >= quorum(list), let at = timed.map(\.at).min(), at > latest else { continue }
                (latest, witnesses) = (at, timed.prefix(quorum(list)).map(\.peer))
            }
        }
        let currentQuorum = quorumSizes.sealQuorum(of: voters(slot).count)
        func needsFetch(_ peer: PeerID) -> Bool { peer != me && responses[peer]?.empty.contains(slot) != true }
        var (fetchFrom, isFullMerge, hasOpenList) = ([PeerID](), true, false)
        for (list, summary) in zip(open, summaries) {
            let quorum = quorum(list)
            if summary.nonVoterCount >= quorum || (list.since != 0 && list.since < latest) { continue }
            if !list.closingPlacements.isEmpty, list.closingPlacements.allSatisfy({ closed.contains($0) }) { continue }
            guard summary.left.count + summary.discardedCount >= quorum else { return .wait }
            hasOpenList = true
            let votedQuorums = summary.voted.lazy.map(\.voters).filter { $0.count >= quorum }
            for peers in votedQuorums.isEmpty ? [summary.left] : Array(votedQuorums) {
                // If this peer is one of the Q voters, it can skip the fetch. It must still fetch if the current list has a smaller Q than
                // the old list, because a future voter might then consult too few of the current voters.
                if peers.contains(me), quorum <= currentQuorum {
                    isFullMerge = false
                    continue
                }
                for peer in peers.prefix(quorum) where needsFetch(peer) && !fetchFrom.contains(peer) { fetchFrom.append(peer) }
            }
        }
        if byEarlierVotes {
            for peer in witnesses where needsFetch(peer) && !fetchFrom.contains(peer) { fetchFrom.append(peer) }
            hasOpenList = hasOpenList || !witnesses.isEmpty
        }
        return hasOpenList ? .fetch(fetchFrom, isFullMerge: isFullMerge) : .noEarlierVotes
    }

    /// Tells the other peers when the slot's most recent vote was cast, by sealing them again if they do not know yet. Future voters need
    /// this time to put the votes in order. Every peer must know it, because the other peers may fail.
    mutating func propagateVoteTimes(_ slot: Slot) {
        let latest = lists[slot.index].lists.reduce(latestVotes[slot.index]) { max($0, $1.votedAt.max() ?? 0) }
        since = max(since, latest)
        // Return early if possible, because this runs for each slot of each response.
        guard minSince < latest else { return }
        for peer in present {
            guard let peerState = responses[peer], peerState.sealed.contains(slot), peerState.since > 0, peerState.since < latest else {
                continue
            }
            responses.change(peer) { $0.sealed.remove(slot) }
            pendingSeals.insert(slot, for: peer)
        }
    }

    /// Returns `false` if there are clearly too few responses to decide. It runs for each slot of each response, so it must be cheap.
    func mayHaveQuorum(_ slot: Slot) -> Bool {
        let latest = lists[slot.index].lists.reduce(0) { max($0, $1.since) }
        return lists[slot.index].lists.allSatisfy { list in
            !list.closingPlacements.isEmpty || (list.since != 0 && list.since < latest)
                || list.voters.count { $0 == me || responses[$0]?.sealed.contains(slot) == true } >= quorum(list)
        }
    }

    private func quorum(_ list: VoterList) -> Int { quorumSizes.sealQuorum(of: list.voters.count) }
}
