internal import PeerCacheCore

/// Decides from the former voters' responses whether this peer may vote on a slot, and from which peers it must first fetch the slot.
extension VoterMachine {
    /// What this peer must do before it can vote on a slot.
    enum Decision {
        /// Too few former voters have responded.
        case wait
        /// None of the earlier voter lists has a completed write, so there is nothing to fetch.
        case noEarlierVotes
        /// Enough voters have left every relevant list. If there are no peers to fetch from, the local data is sufficient.
        ///
        /// After a *full merge*, this peer has every earlier write itself (``VoterMachine/fullyMergedSlots``). The merge is not full if
        /// this peer skips a fetch because it was one of the former voters. Some writes may then be only on the other voters.
        case fetch([PeerID], isFullMerge: Bool)
    }

    /// What one open list requires of this peer.
    private enum ListRequirement {
        /// The list has no completed write that could be missing from the newer lists.
        case skip
        /// Too few voters have left the list, so it may still complete writes.
        case wait
        case merge(ListMerge)
    }

    /// How this peer obtains the completed writes of one list.
    private struct ListMerge {
        /// The peers whose data must be merged. They may include this peer, duplicates and peers that have no data.
        var sources: [PeerID] = []
        /// Whether this peer skips the fetch from some group of voters, because it belongs to that group.
        var reliesOnLocalData = false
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
        let openLists = lists[slot.index].lists
        let summaries = openLists.map { summary(of: $0, in: slot) }
        let votes = quorumVotes(in: openLists, summaries: summaries, counting: counted)
        let currentQuorum = quorumSizes.sealQuorum(of: voters(slot).count)

        var merges: [ListMerge] = []
        for (list, summary) in zip(openLists, summaries) {
            switch requirement(of: list, summary: summary, votes: votes, currentQuorum: currentQuorum) {
            case .skip:
                continue
            case .wait:
                return .wait
            case .merge(let merge):
                merges.append(merge)
            }
        }

        // If earlier votes were counted too, the witnesses supply the writes of any forgotten list.
        let witnesses = counted == .all ? votes.witnesses : []
        if merges.isEmpty, witnesses.isEmpty {
            return .noEarlierVotes
        }
        let candidates = merges.flatMap(\.sources) + witnesses
        let reliesOnLocalData = merges.contains(where: \.reliesOnLocalData)
        return .fetch(otherPeersWithData(among: candidates, for: slot), isFullMerge: !reliesOnLocalData)
    }

    /// - Parameter currentQuorum: The Q of the slot's voter list under the current placement.
    private func requirement(of list: VoterList, summary: ListSummary, votes: QuorumVotes, currentQuorum: Int) -> ListRequirement {
        let quorum = sealQuorum(of: list)
        // A completed write has reached at least one of any Q peers of the list. So if Q peers have left the list without ever voting in
        // it, no write has completed there, and none can complete later.
        if summary.nonVoterCount >= quorum {
            return .skip
        }
        if votes.proveReplacement(of: list) {
            return .skip
        }
        guard summary.sealedCount >= quorum else { return .wait }

        var merge = ListMerge()
        for group in summary.sourceGroups(quorum: quorum) {
            // If this peer is one of the Q voters, it can skip the fetch, unless the current list has a smaller Q than the old list.
            // Suppose that Q shrinks from 3 to 2, and only one of the three old voters has a certain write. A future voter consults
            // just two current voters, so it could miss that write. The fetch prevents this by copying the write to this peer.
            if group.contains(me), quorum <= currentQuorum {
                merge.reliesOnLocalData = true
            } else {
                merge.sources += group.prefix(quorum)
            }
        }
        return .merge(merge)
    }

    /// Returns the candidates in their original order, without this peer, duplicates and peers that have no data for the slot.
    private func otherPeersWithData(among candidates: [PeerID], for slot: Slot) -> [PeerID] {
        var peers: [PeerID] = []
        for peer in candidates where peer != me && !peers.contains(peer) {
            let isEmpty = responses[peer]?.empty.contains(slot) ?? false
            if !isEmpty {
                peers.append(peer)
            }
        }
        return peers
    }

    /// Tells the other peers when the slot's most recent vote was cast, by sealing them again if they do not know yet. Future voters need
    /// this time to put the votes in order. A peer that does not know it could report too early a time for the current list. If the other
    /// peers then failed, a future voter could mistake the current list for an older one and skip it.
    mutating func propagateVoteTimes(_ slot: Slot) {
        let latest = lists[slot.index].lists.reduce(latestVotes[slot.index]) { latest, list in
            max(latest, list.votedAt.max() ?? .zero)
        }
        placementTime = max(placementTime, latest)
        // Return early if possible, because this runs for each slot of each response.
        guard lowestPeerPlacementTime < latest else { return }
        for peer in present {
            guard let peerState = responses[peer], peerState.sealed.contains(slot) else { continue }
            guard peerState.placementTime < latest else { continue }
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
            let sealedCount = list.voters.count { $0 == me || responses.hasSealed(slot, at: $0) }
            return sealedCount >= sealQuorum(of: list)
        }
    }

    /// Returns Q, the number of voters that must leave the list to close it.
    func sealQuorum(of list: VoterList) -> Int {
        quorumSizes.sealQuorum(of: list.voters.count)
    }
}
