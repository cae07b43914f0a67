internal import PeerCacheCore

/// Decides from the former voters' responses whether this peer may vote on a slot, and from which peers it must first fetch the slot.
extension VoterMachine {
    /// What this peer must do before it can vote on a slot.
    enum Decision {
        case wait
        /// None of the earlier voter lists has a completed write, so there is nothing to fetch.
        case noEarlierVotes
        /// Enough voters have left every relevant list. If there are no peers to fetch from, the local data is sufficient.
        case fetch([PeerID], isFullMerge: Bool)
    }

    /// The votes that may be used to put the voter lists in order.
    private enum CountedVotes {
        /// Only each peer's most recent vote in a list counts.
        case mostRecent
        case all
    }

    /// A vote whose time is known.
    private struct TimedVote {
        let peer: PeerID
        let clock: ClockReading
        /// Whether this is the last placement under which the peer voted in the list.
        let isMostRecent: Bool
    }

    /// The peers that voted under one placement. Several placements can have the same voter list.
    private struct PlacementVotes {
        let placement: UInt64
        var voters: [PeerID] = []
        var timedVotes: [TimedVote] = []
    }

    /// The placements under which Q peers of a list have voted.
    private struct QuorumVotes {
        var placements: [UInt64] = []
        /// The latest clock reading such that Q peers of one placement all voted at or after it, or zero if no times are known.
        var latestClock = ClockReading.zero
        /// The Q peers that voted at or after `latestClock`.
        var witnesses: [PeerID] = []

        /// Whether these votes show that newer lists have replaced this list.
        func supersede(_ list: VoterList) -> Bool {
            if list.precedes(latestClock) {
                return true
            }
            return !list.closingPlacements.isEmpty && list.closingPlacements.allSatisfy(placements.contains)
        }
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

        /// Adds the votes that a peer has reported for this list.
        mutating func addVotes(of peer: PeerID, in reported: VoterList) {
            let isTimed = reported.votedAt.count == reported.votedPlacements.count
            for (index, placement) in reported.votedPlacements.enumerated() {
                let position = voted.firstIndex { $0.placement == placement } ?? voted.count
                if position == voted.count {
                    voted.append(PlacementVotes(placement: placement))
                }
                voted[position].voters.append(peer)

                guard isTimed, reported.votedAt[index] > .zero else { continue }
                let isMostRecent = index == reported.votedPlacements.count - 1
                voted[position].timedVotes.append(TimedVote(peer: peer, clock: reported.votedAt[index], isMostRecent: isMostRecent))
            }
        }

        /// Returns the groups of peers whose data must be merged. Each group together has the writes that completed under one placement.
        func sourceGroups(quorum: Int) -> [[PeerID]] {
            let votedQuorums = voted.filter { $0.voters.count >= quorum }.map(\.voters)
            return votedQuorums.isEmpty ? [left] : votedQuorums
        }
    }

    private func summary(of list: VoterList, _ slot: Slot) -> ListSummary {
        var summary = ListSummary()
        for peer in list.voters {
            let reported: VoterList?
            let discardedAt: ClockReading
            if peer == me {
                reported = list
                discardedAt = self.discardedAt[slot.index]
            } else {
                guard let peerState = responses[peer], peerState.sealed.contains(slot) else { continue }
                reported = peerState.reportedList(matching: list, for: slot)
                discardedAt = peerState.discardedAt(slot)
            }

            let joinedAt = reported?.adoptedAt ?? .zero
            if discardedAt > joinedAt {
                // The peer's discard time is later than the time at which it joined this list. A real discard also drops the list. So if
                // the peer still reports the list, ``SlotsSince`` has only rounded the discard time up, and the peer is not counted.
                if joinedAt == .zero {
                    summary.discardedCount += 1
                }
                continue
            }

            summary.left.append(peer)
            if let reported, !reported.votedPlacements.isEmpty {
                summary.addVotes(of: peer, in: reported)
            } else {
                summary.nonVoterCount += 1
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
        let decision = decide(slot, counting: .mostRecent)
        if case .wait = decision {
            return decide(slot, counting: .all)
        }
        return decision
    }

    private func decide(_ slot: Slot, counting counted: CountedVotes) -> Decision {
        let open = lists[slot.index].lists
        let summaries = open.map { summary(of: $0, slot) }
        let votes = quorumVotes(in: open, summaries, counting: counted)
        let currentQuorum = quorumSizes.sealQuorum(of: voters(slot).count)

        var fetchFrom: [PeerID] = []
        var isFullMerge = true
        var mayHaveWrites = false
        for (list, summary) in zip(open, summaries) {
            let quorum = quorum(list)
            if summary.nonVoterCount >= quorum || votes.supersede(list) {
                continue
            }
            guard summary.left.count + summary.discardedCount >= quorum else { return .wait }

            mayHaveWrites = true
            for peers in summary.sourceGroups(quorum: quorum) {
                // If this peer is one of the Q voters, it can skip the fetch, unless the current list has a smaller Q than the old list.
                // Suppose that Q shrinks from 3 to 2, and only one of the three old voters has a certain write. A future voter consults
                // just two current voters, so it could miss that write. The fetch prevents this by copying the write to this peer.
                if peers.contains(me), quorum <= currentQuorum {
                    isFullMerge = false
                } else {
                    addSources(peers.prefix(quorum), of: slot, to: &fetchFrom)
                }
            }
        }

        if counted == .all, !votes.witnesses.isEmpty {
            mayHaveWrites = true
            addSources(votes.witnesses[...], of: slot, to: &fetchFrom)
        }
        return mayHaveWrites ? .fetch(fetchFrom, isFullMerge: isFullMerge) : .noEarlierVotes
    }

    private func quorumVotes(in open: [VoterList], _ summaries: [ListSummary], counting counted: CountedVotes) -> QuorumVotes {
        var votes = QuorumVotes()
        for (list, summary) in zip(open, summaries) {
            let quorum = quorum(list)
            for voted in summary.voted where voted.voters.count >= quorum {
                votes.placements.append(voted.placement)

                let timed = voted.timedVotes.filter { counted == .all || $0.isMostRecent }
                guard timed.count >= quorum, let earliest = timed.map(\.clock).min() else { continue }
                if earliest > votes.latestClock {
                    votes.latestClock = earliest
                    votes.witnesses = timed.prefix(quorum).map(\.peer)
                }
            }
        }
        return votes
    }

    /// Adds the other peers that have data for the slot, without duplicates.
    private func addSources(_ peers: ArraySlice<PeerID>, of slot: Slot, to fetchFrom: inout [PeerID]) {
        for peer in peers where peer != me && !fetchFrom.contains(peer) {
            let isEmpty = responses[peer]?.empty.contains(slot) ?? false
            if !isEmpty {
                fetchFrom.append(peer)
            }
        }
    }

    /// Tells the other peers when the slot's most recent vote was cast, by sealing them again if they do not know yet. Future voters need
    /// this time to put the votes in order. A peer that does not know it could report too early a time for the current list. If the other
    /// peers then failed, a future voter could mistake the current list for an older one and skip it.
    mutating func propagateVoteTimes(_ slot: Slot) {
        let latest = lists[slot.index].lists.reduce(latestVotes[slot.index]) { latest, list in
            max(latest, list.votedAt.max() ?? .zero)
        }
        since = max(since, latest)
        // Return early if possible, because this runs for each slot of each response.
        guard minSince < latest else { return }
        for peer in present {
            guard let peerState = responses[peer], peerState.sealed.contains(slot) else { continue }
            guard peerState.since > .zero, peerState.since < latest else { continue }
            responses.change(peer) { $0.sealed.remove(slot) }
            pendingSeals.insert(slot, for: peer)
        }
    }

    /// Returns `false` if there are clearly too few responses to decide. It runs for each slot of each response, so it must be cheap.
    func mayHaveQuorum(_ slot: Slot) -> Bool {
        let latest = lists[slot.index].lists.reduce(.zero) { latest, list in max(latest, list.since) }
        return lists[slot.index].lists.allSatisfy { list in
            let mayBeSkipped = !list.closingPlacements.isEmpty || list.precedes(latest)
            if mayBeSkipped {
                return true
            }
            let leftCount = list.voters.count { $0 == me || responses.hasSealed(slot, at: $0) }
            return leftCount >= quorum(list)
        }
    }

    /// Returns Q, the number of voters that must leave the list to close it.
    private func quorum(_ list: VoterList) -> Int {
        quorumSizes.sealQuorum(of: list.voters.count)
    }
}
