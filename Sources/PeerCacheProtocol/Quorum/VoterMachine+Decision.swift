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
            let own: VoterList?
            let discardedAt: UInt64
            if peer == me {
                own = list
                discardedAt = self.discardedAt[slot.index]
            } else {
                guard let peerState = responses[peer], peerState.sealed.contains(slot) else { continue }
                own = peerState.reportedLists(list, slot)
                discardedAt = peerState.discardedAt(slot)
            }
            guard discardedAt <= own?.adoptedAt ?? 0 else {
                // The peer's discard time is later than the time at which it joined this list. A real discard also drops the list. So if
                // the peer still reports the list, ``SlotsSince`` has only rounded the discard time up, and the peer is not counted.
                if own?.adoptedAt ?? 0 == 0 {
                    summary.discardedCount += 1
                }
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
                if position == summary.voted.count {
                    summary.voted.append(PlacementVotes(placement: placement))
                }
                summary.voted[position].voters.append(peer)
                guard isTimed, own.votedAt[vote] > 0 else { continue }
                summary.voted[position].voteTimes.append((peer, own.votedAt[vote], vote == own.votedPlacements.count - 1))
            }
        }
        return summary
    }

    /// Decides whether enough voters have left each old voter list, and which peers to fetch the slot from. The goal is to find every
    /// completed write. Q is the number of peers that must leave a list (``QuorumSizes/sealQuorum(of:)``).
    ///
    /// Together, any Q peers of a list have every write that completed in that list. However, a peer can belong to a list without ever
    /// starting to vote, and such a peer may lack the writes of older lists. The older lists must therefore be consulted too, unless Q
    /// peers of this list voted under the same placement.
    ///
    /// A peer that has discarded the slot still counts toward Q, although it has no data. This is safe because it discarded the slot only
    /// after the new voters all had the data and were voting. The peer reports the list of those voters, so that list is consulted too.
    ///
    /// Before a peer votes, it learns the times of all earlier votes (``propagateVoteTimes(_:)``). Its own vote then gets a later time, so
    /// the times show which list came first. A list can be skipped if Q peers voted after the list's time (``VoterList/since``).
    ///
    /// A peer may have forgotten a list that came between two of its votes. If this method relied on the earlier vote, it could overlook
    /// that list and miss its writes. This method therefore first counts only each peer's most recent vote. If that is not enough, it tries
    /// again and counts every vote whose time is known. It then also fetches the slot from Q of the peers that cast those votes. The fetch
    /// recovers the writes of any forgotten list, because a peer had those writes when it voted again.
    func decide(_ slot: Slot) -> Decision {
        let decision = decide(slot, byEarlierVotes: false)
        if case .wait = decision {
            return self.decide(slot, byEarlierVotes: true)
        }
        return decision
    }

    private func decide(_ slot: Slot, byEarlierVotes: Bool) -> Decision {
        let open = lists[slot.index].lists
        let summaries = open.map { self.summary(of: $0, slot) }
        var closed: [UInt64] = []
        var latest: UInt64 = 0
        var witnesses: [PeerID] = []
        for (list, summary) in zip(open, summaries) {
            for voted in summary.voted where voted.voters.count >= quorum(list) {
                closed.append(voted.placement)
                let timed = voted.voteTimes.filter { byEarlierVotes || $0.isLast }
                guard timed.count >= quorum(list), let at = timed.map(\.at).min(), at > latest else { continue }
                latest = at
                witnesses = timed.prefix(quorum(list)).map(\.peer)
            }
        }
        let currentQuorum = quorumSizes.sealQuorum(of: voters(slot).count)
        func needsFetch(_ peer: PeerID) -> Bool {
            peer != me && responses[peer]?.empty.contains(slot) != true
        }
        var fetchFrom = [PeerID]()
        var isFullMerge = true
        var hasOpenList = false
        for (list, summary) in zip(open, summaries) {
            let quorum = quorum(list)
            if summary.nonVoterCount >= quorum || (list.since != 0 && list.since < latest) {
                continue
            }
            if !list.closingPlacements.isEmpty, list.closingPlacements.allSatisfy({ closed.contains($0) }) {
                continue
            }
            guard summary.left.count + summary.discardedCount >= quorum else { return .wait }
            hasOpenList = true
            let votedQuorums = summary.voted.lazy.map(\.voters).filter { $0.count >= quorum }
            for peers in votedQuorums.isEmpty ? [summary.left] : Array(votedQuorums) {
                // If this peer is one of the Q voters, it can skip the fetch, unless the current list has a smaller Q than the old list.
                // Suppose that Q shrinks from 3 to 2, and only one of the three old voters has a certain write. A future voter consults
                // just two current voters, so it could miss that write. The fetch prevents this by copying the write to this peer.
                if peers.contains(me), quorum <= currentQuorum {
                    isFullMerge = false
                    continue
                }
                for peer in peers.prefix(quorum) where needsFetch(peer) && !fetchFrom.contains(peer) {
                    fetchFrom.append(peer)
                }
            }
        }
        if byEarlierVotes {
            for peer in witnesses where needsFetch(peer) && !fetchFrom.contains(peer) {
                fetchFrom.append(peer)
            }
            hasOpenList = hasOpenList || !witnesses.isEmpty
        }
        return hasOpenList ? .fetch(fetchFrom, isFullMerge: isFullMerge) : .noEarlierVotes
    }

    /// Tells the other peers when the slot's most recent vote was cast, by sealing them again if they do not know yet. Future voters need
    /// this time to put the votes in order. A peer that does not know it could report too early a time for the current list. If the other
    /// peers then failed, a future voter could mistake the current list for an older one and skip it.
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

    private func quorum(_ list: VoterList) -> Int {
        quorumSizes.sealQuorum(of: list.voters.count)
    }
}
