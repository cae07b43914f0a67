package import PeerCacheCore

/// The voters of a slot under an earlier placement. The list is *open* while these voters may still form a quorum, and *closed* afterwards.
/// Peers send these lists to each other in seals. The peer that sends a list is called the *reporter*.
package struct VoterList: Hashable, Sendable {
    /// The maximum number of placements that are remembered per list.
    package static let placementsMax = 4

    /// The voters' IDs, in ascending order.
    package let voters: [PeerID]
    /// The time at which the reporter switched to a placement with these voters, or zero if it never did. If the reporter discarded the
    /// slot after this time, it no longer has the data that it stored as one of these voters.
    package var adoptedAt: ClockReading
    /// The digests of the placements under which the reporter voted as one of these voters, oldest first.
    package var votedPlacements: [UInt64]
    /// For each placement in `votedPlacements`, the time at which the reporter last started voting on a slot. Zero means unknown.
    package var votedAt: [ClockReading]
    /// The list's time, which puts voter lists in order. Any vote after this time belongs to a newer list. All times are clock readings.
    ///
    /// A reporter sends the latest of three times:
    /// - when it switched to the list's placement
    /// - when it last voted under that placement
    /// - when the last vote under an older placement was cast, as far as it knows
    ///
    /// The receiver keeps the latest time that any reporter has sent. The value is zero if some reporter sent no time.
    package var since: ClockReading
    /// The placements that replaced this list. Under each of these placements, some peer sealed enough of `voters` and started voting. The
    /// list counts as closed when every one of these placements has had votes from enough peers.
    package var closingPlacements: [UInt64]

    package init(
        voters: [PeerID],
        since: ClockReading = .zero,
        adoptedAt: ClockReading = .zero,
        votedPlacements: [UInt64] = [],
        votedAt: [ClockReading] = [],
        closingPlacements: [UInt64] = []
    ) {
        self.voters = voters.sorted()
        votersSum = voters.reduce(0) { sum, voter in sum &+ voter.low }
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
        let multiplier: UInt64 = 31
        var hash = votersSum
        hash = hash &* multiplier &+ since.rawValue
        hash = hash &* multiplier &+ adoptedAt.rawValue
        hash = hash &* multiplier &+ (closingPlacements.last ?? 0)
        return hash &+ (votedAt.last?.rawValue ?? 0)
    }

    package func hash(into hasher: inout Hasher) {
        hasher.combine(fingerprint)
    }

    /// Whether the reporter has itself adopted a placement with these voters, rather than only received the list in a report.
    var wasAdopted: Bool { adoptedAt > .zero }

    /// Whether the list is known to be older than this clock reading.
    func precedes(_ clock: ClockReading) -> Bool {
        since != .zero && since < clock
    }

    /// Combines another reporter's time with ``since``.
    mutating func merge(since other: ClockReading) {
        if since == .zero || other == .zero {
            since = .zero
        } else {
            since = max(since, other)
        }
    }

    /// Records this peer's latest vote under a placement, and forgets the oldest placement if there are too many.
    mutating func recordVote(under placement: UInt64, at clock: ClockReading) {
        // A placement's digest can recur after departed members are purged. A duplicate would count this peer as two voters.
        if let position = votedPlacements.firstIndex(of: placement) {
            votedPlacements.remove(at: position)
            votedAt.remove(at: position)
        }
        votedPlacements = (votedPlacements + [placement]).suffix(Self.placementsMax)
        votedAt = (votedAt + [clock]).suffix(Self.placementsMax)
    }
}
