package import PeerCacheCore

/// The quorum sizes of a strict cache. There are N voters. A read needs R of them, and a write needs W. Because R + W > N, every read
/// reaches a voter that has the last completed write. See Gifford, "Weighted Voting for Replicated Data", 1979.
package struct QuorumSizes: Hashable, Comparable, Sendable {
    package var copies: Int
    package var readFrom: Int
    package var ackedBy: Int

    /// Returns `nil` unless R and W are in `1...N`, N is at most 7, and R + W > N.
    package init?(copies: Int, readFrom: Int, ackedBy: Int) {
        guard (1...Placement.ranksMax).contains(copies), (1...copies).contains(readFrom), (1...copies).contains(ackedBy),
            readFrom + ackedBy > copies
        else { return nil }
        self.copies = copies
        self.readFrom = readFrom
        self.ackedBy = ackedBy
    }

    /// The number of voters needed to both read and write. A read starts by querying this many voters.
    package var votersMin: Int { max(readFrom, ackedBy) }

    /// Returns how many voters of an old list must stop voting before the new voters may start. `count` is the size of the old list. The
    /// voters that remain must be too few to read or write. The result is also a majority, so any two groups of that size overlap.
    package func sealQuorum(of count: Int) -> Int {
        max(count - min(readFrom, ackedBy) + 1, count / 2 + 1)
    }

    /// The number of voters that must know a load's lease before the loader starts. A later write first asks R voters for their stamps, and
    /// at least one of them knows the lease. The write therefore gets a higher stamp, so the loaded value cannot overwrite it.
    package var leaseQuorum: Int { max(readFrom, copies - readFrom + 1) }

    /// The wire encoding of the three sizes.
    package var code: UInt32 { UInt32(copies | readFrom << 4 | ackedBy << 8) }

    package init?(code: UInt32) {
        guard code < 4_096 else { return nil }
        self.init(copies: Int(code & 15), readFrom: Int(code >> 4 & 15), ackedBy: Int(code >> 8))
    }

    package static func < (left: QuorumSizes, right: QuorumSizes) -> Bool {
        (left.copies, left.readFrom, left.ackedBy) < (right.copies, right.readFrom, right.ackedBy)
    }
}

/// The voters of a slot under an earlier placement. The list is *open* while these voters may still form a quorum, and *closed* afterwards.
/// Peers send these lists to each other in seals. The peer that sends a list is called the *reporter*.
package struct VoterList: Hashable, Sendable {
    /// The maximum number of placements that are remembered per list.
    package static let placementsMax = 4

    /// The voters' IDs, in ascending order.
    package let voters: [PeerID]
    /// The time at which the reporter switched to a placement with these voters, or zero if it never did. If the reporter discarded the
    /// slot after this time, it no longer has the data that it stored as one of these voters.
    package var adoptedAt: UInt64
    /// The digests of the placements under which the reporter voted as one of these voters, oldest first.
    package var votedPlacements: [UInt64]
    /// For each placement in `votedPlacements`, the time at which the reporter last started voting on a slot. Zero means unknown.
    package var votedAt: [UInt64]
    /// The list's time, which puts voter lists in order. Any vote after this time belongs to a newer list. All times are clock readings.
    ///
    /// A reporter sends the latest of three times:
    /// - when it switched to the list's placement
    /// - when it last voted under that placement
    /// - when the last vote under an older placement was cast, as far as it knows
    ///
    /// The receiver keeps the latest time that any reporter has sent. The value is zero if some reporter sent no time.
    package var since: UInt64
    /// The placements that replaced this list. Under each of these placements, some peer sealed enough of `voters` and started voting. The
    /// list counts as closed when every one of these placements has had votes from enough peers.
    package var closingPlacements: [UInt64]

    package init(
        voters: [PeerID],
        since: UInt64 = 0,
        adoptedAt: UInt64 = 0,
        votedPlacements: [UInt64] = [],
        votedAt: [UInt64] = [],
        closingPlacements: [UInt64] = []
    ) {
        self.voters = voters.sorted()
        votersSum = voters.reduce(0) { $0 &+ $1.low }
        self.since = since
        self.adoptedAt = adoptedAt
        self.votedPlacements = votedPlacements
        self.votedAt = votedAt
        self.closingPlacements = closingPlacements
    }

    /// A checksum of the voters that is cheaper to hash than the array. Different sets of voters rarely share it.
    let votersSum: UInt64

    /// A hash that is cheap to compute, because hundreds of thousands of lists are hashed after a membership change.
    var fingerprint: UInt64 {
        ((votersSum &* 31 &+ since) &* 31 &+ adoptedAt) &* 31 &+ (closingPlacements.last ?? 0) &+ (votedAt.last ?? 0)
    }

    package func hash(into hasher: inout Hasher) {
        hasher.combine(fingerprint)
    }

    mutating func merge(since other: UInt64) {
        since = since == 0 || other == 0 ? 0 : max(since, other)
    }
}

/// The open voter lists of one slot. Lists with the same voters are merged, because they would close at the same time.
package struct OpenLists: Hashable, Sendable {
    package private(set) var lists: [VoterList] = []

    package init(_ lists: [VoterList] = []) {
        self.lists = lists
    }

    package var isEmpty: Bool { lists.isEmpty }

    package subscript(voters: [PeerID]) -> VoterList? { lists.first { $0.voters == voters } }

    /// Merges a list that another peer has reported. A list counts as closed only if all reporters agree.
    /// - Returns: Whether the open lists have changed.
    @discardableResult package mutating func merge(_ list: VoterList) -> Bool {
        // This runs for every list of every slot in a seal, so it avoids copies and compares the checksums before the voters.
        guard let position = lists.indices.first(where: { lists[$0].votersSum == list.votersSum && lists[$0].voters == list.voters }) else {
            // Copy the reported list instead of building a new one. All slots then share its arrays, which makes comparisons cheap.
            var received = list
            received.adoptedAt = 0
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
        var closers: [UInt64] = []
        if !list.closingPlacements.isEmpty {
            closers = known + list.closingPlacements.filter { !known.contains($0) }
            if closers.count > VoterList.placementsMax {
                closers = []
            }
        }
        lists[position].closingPlacements = closers
        return closers != known
    }

    /// Records that this peer is leaving a placement.
    /// - Parameters:
    ///   - votedAt: The time of this peer's last vote under that placement, or `nil` if it did not vote.
    ///   - shared: The lists already recorded for other slots. Equal lists share their arrays, which makes comparing them cheap.
    mutating func leave(
        _ voters: [PeerID],
        adoptedAt: UInt64,
        since: UInt64,
        _ placement: UInt64,
        votedAt: UInt64?,
        shared: inout Set<VoterList>
    ) {
        let since = max(since, votedAt ?? 0)
        var list = self[voters.sorted()] ?? VoterList(voters: voters, since: since)
        list.merge(since: since)
        list.adoptedAt = adoptedAt
        list.closingPlacements = []
        if let votedAt {
            // A placement's digest can recur after departed members are purged. A duplicate would count this peer as two voters.
            if let position = list.votedPlacements.firstIndex(of: placement) {
                list.votedPlacements.remove(at: position)
                list.votedAt.remove(at: position)
            }
            list.votedPlacements = (list.votedPlacements + [placement]).suffix(VoterList.placementsMax)
            list.votedAt = (list.votedAt + [votedAt]).suffix(VoterList.placementsMax)
        }
        lists.removeAll { $0.voters == list.voters }
        lists.append(shared.insert(list).memberAfterInsert)
    }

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
