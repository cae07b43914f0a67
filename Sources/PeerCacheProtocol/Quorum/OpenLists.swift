package import PeerCacheCore

/// The open voter lists of one slot. Lists with the same voters are merged, because they would close at the same time.
package struct OpenLists: Hashable, Sendable {
    package private(set) var lists: [VoterList] = []

    package init(_ lists: [VoterList] = []) {
        self.lists = lists
    }

    package var isEmpty: Bool { lists.isEmpty }

    package subscript(voters: [PeerID]) -> VoterList? { lists.first { $0.voters == voters } }

    /// Whether this list is already known, or can be added without exceeding `limit`.
    func hasRoom(for list: VoterList, limit: Int) -> Bool {
        lists.count < limit || self[list.voters] != nil
    }

    /// Merges a list that another peer has reported. A list counts as closed only if all reporters agree.
    /// - Returns: Whether the open lists have changed.
    @discardableResult package mutating func merge(_ list: VoterList) -> Bool {
        // This runs for every list of every slot in a seal, so it avoids copies and compares the checksums before the voters.
        let position = lists.indices.first { lists[$0].votersSum == list.votersSum && lists[$0].voters == list.voters }
        guard let position else {
            // Copy the reported list instead of building a new one. All slots then share its arrays, which makes comparisons cheap.
            var received = list
            received.adoptedAt = .zero
            received.votedPlacements = []
            received.votedAt = []
            lists.append(received)
            return true
        }

        lists[position].merge(since: list.since)
        if lists[position].closingPlacements.isEmpty {
            return false
        }
        let known = lists[position].closingPlacements
        if known == list.closingPlacements, known.count <= VoterList.placementsMax {
            return false
        }

        let combined = Self.combineClosingPlacements(known, with: list.closingPlacements)
        lists[position].closingPlacements = combined
        return combined != known
    }

    /// Returns no placements, which leaves the list open, if the reporter knows of none or there are too many to remember.
    private static func combineClosingPlacements(_ known: [UInt64], with reported: [UInt64]) -> [UInt64] {
        guard !reported.isEmpty else { return [] }
        let combined = known + reported.filter { !known.contains($0) }
        return combined.count <= VoterList.placementsMax ? combined : []
    }

    /// Records that this peer is leaving a placement.
    /// - Parameters:
    ///   - votedAt: The time of this peer's last vote under that placement, or `nil` if it did not vote.
    ///   - shared: The lists already recorded for other slots. Equal lists share their arrays, which makes comparing them cheap.
    mutating func leave(
        _ voters: [PeerID],
        adoptedAt: ClockReading,
        since: ClockReading,
        placement: UInt64,
        votedAt: ClockReading?,
        shared: inout Set<VoterList>
    ) {
        let since = max(since, votedAt ?? .zero)
        var list = self[voters.sorted()] ?? VoterList(voters: voters, since: since)
        list.merge(since: since)
        list.adoptedAt = adoptedAt
        list.closingPlacements = []
        if let votedAt {
            list.recordVote(under: placement, at: votedAt)
        }

        let sharedList = shared.insert(list).memberAfterInsert
        lists.removeAll { $0.voters == list.voters }
        lists.append(sharedList)
    }

    /// Drops the lists in which this peer never voted.
    mutating func dropUnvoted() {
        lists.removeAll { $0.votedPlacements.isEmpty }
    }

    /// Records that the placements in `closers` replaced these lists (see ``VoterList/closingPlacements``).
    mutating func close(by closers: [UInt64]) {
        for position in lists.indices {
            lists[position].closingPlacements = closers
        }
    }
}
