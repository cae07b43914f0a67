internal import PeerCacheCore

/// Summarizes what the former voters of a slot have reported about their voter lists. ``decide(_:)`` explains how the summaries are used,
/// and defines Q.
extension VoterMachine {
    /// The votes that may be used to put the voter lists in order.
    enum CountedVotes {
        /// Only each peer's most recent vote in a list counts.
        case mostRecent
        case all
    }

    /// A vote whose time is known.
    struct TimedVote {
        let peer: PeerID
        let clock: ClockReading
        /// Whether this is the last placement under which the peer voted in the list.
        let isMostRecent: Bool
    }

    /// The peers that voted under one placement. Several placements can have the same voter list.
    struct PlacementVotes {
        let placement: UInt64
        var voters: [PeerID] = []
        var timedVotes: [TimedVote] = []
    }

    /// The placements under which Q peers of a list have voted.
    struct QuorumVotes {
        var placements: [UInt64] = []
        /// The latest clock reading such that Q peers of one placement all voted at or after it, or zero if no times are known.
        var latestClock = ClockReading.zero
        /// The Q peers that voted at or after `latestClock`.
        var witnesses: [PeerID] = []

        /// Whether these votes show that newer lists have replaced this list.
        func proveReplacement(of list: VoterList) -> Bool {
            if list.precedes(latestClock) {
                return true
            }
            return !list.closingPlacements.isEmpty && list.closingPlacements.allSatisfy(placements.contains)
        }
    }

    /// A summary of the responses from one list's voters.
    struct ListSummary {
        /// The voters that have left the list, and still have the data that they stored while they were in it.
        var votersWithData: [PeerID] = []
        /// The number of peers in `votersWithData` that never started to vote in the list.
        var nonVoterCount = 0
        /// The peers in `votersWithData` that did vote, grouped by placement.
        var votesByPlacement: [PlacementVotes] = []
        /// The number of voters that have left the list and discarded the slot, because a newer list of voters has taken over.
        var discardedCount = 0

        /// The number of voters that count toward closing the list.
        var sealedCount: Int { votersWithData.count + discardedCount }

        /// Adds the votes that a peer has reported for this list.
        mutating func addVotes(of peer: PeerID, in reported: VoterList) {
            let isTimed = reported.votedAt.count == reported.votedPlacements.count
            for (index, placement) in reported.votedPlacements.enumerated() {
                let position = votesByPlacement.firstIndex { $0.placement == placement } ?? votesByPlacement.count
                if position == votesByPlacement.count {
                    votesByPlacement.append(PlacementVotes(placement: placement))
                }
                votesByPlacement[position].voters.append(peer)

                guard isTimed, reported.votedAt[index] > .zero else { continue }
                let isMostRecent = index == reported.votedPlacements.count - 1
                votesByPlacement[position].timedVotes.append(
                    TimedVote(peer: peer, clock: reported.votedAt[index], isMostRecent: isMostRecent)
                )
            }
        }

        /// Returns the groups of peers whose data must be merged. Each group together has the writes that completed under one placement.
        func sourceGroups(quorum: Int) -> [[PeerID]] {
            let votedQuorums = votesByPlacement.filter { $0.voters.count >= quorum }.map(\.voters)
            return votedQuorums.isEmpty ? [votersWithData] : votedQuorums
        }
    }

    /// The state of the data that a peer stored while it was in a voter list.
    private enum DataStatus {
        case kept
        case discarded
        /// The peer may or may not have the data, so it does not count toward closing the list.
        case uncertain

        /// - Parameters:
        ///   - reported: The peer's own version of the list, if it has one.
        ///   - discardedAt: The time at which the peer last discarded the slot, or zero if it never did.
        init(reported: VoterList?, discardedAt: ClockReading) {
            guard let reported, reported.wasAdopted else {
                // A discard also drops the peer's record of having been in the list.
                self = discardedAt > .zero ? .discarded : .kept
                return
            }
            // The peer still has that record. If its discard time is later anyway, ``SlotsSince`` has only rounded the time up.
            self = discardedAt > reported.adoptedAt ? .uncertain : .kept
        }
    }

    /// Summarizes the state of this peer, if it is in the list, and of the list's other voters that have answered a seal of the slot.
    func summary(of list: VoterList, in slot: Slot) -> ListSummary {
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

            switch DataStatus(reported: reported, discardedAt: discardedAt) {
            case .kept:
                summary.votersWithData.append(peer)
                if let reported, !reported.votedPlacements.isEmpty {
                    summary.addVotes(of: peer, in: reported)
                } else {
                    summary.nonVoterCount += 1
                }
            case .discarded:
                summary.discardedCount += 1
            case .uncertain:
                break
            }
        }
        return summary
    }

    /// Finds the placements under which Q peers of one list have voted. `summaries` has one element for each of `openLists`.
    func quorumVotes(in openLists: [VoterList], summaries: [ListSummary], counting counted: CountedVotes) -> QuorumVotes {
        var votes = QuorumVotes()
        for (list, summary) in zip(openLists, summaries) {
            let quorum = sealQuorum(of: list)
            for group in summary.votesByPlacement where group.voters.count >= quorum {
                votes.placements.append(group.placement)

                let timed = group.timedVotes.filter { counted == .all || $0.isMostRecent }
                guard timed.count >= quorum, let earliest = timed.map(\.clock).min() else { continue }
                if earliest > votes.latestClock {
                    votes.latestClock = earliest
                    votes.witnesses = timed.prefix(quorum).map(\.peer)
                }
            }
        }
        return votes
    }
}
