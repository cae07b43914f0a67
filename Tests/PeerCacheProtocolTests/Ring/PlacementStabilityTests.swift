import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTestTools
import Testing

/// What one peer's join or leave moves. Each case draws member sets and takes out one member of each; the bars hold for the worst set.
@Suite struct PlacementStabilityTests {
    struct Bars: Sendable, CustomTestStringConvertible {
        var peers: Int
        /// Most owned slots that change hands, in units of one peer's fair share.
        var movedMax: Double
        /// Least share of a removed peer's slots that go to the holder of their first copy.
        var promotedMin: Double
        /// Member sets: in debug builds, which are some 20 times slower, and in others.
        var sets: (debug: Int, release: Int)
        var testDescription: String { "\(peers) peers" }
    }

    /// With 100 peers one has 164 slots, so a few slots turned away show.
    static let bars = [
        Bars(peers: 3, movedMax: 1.15, promotedMin: 0.99, sets: (8, 40)),
        Bars(peers: 5, movedMax: 1.15, promotedMin: 0.99, sets: (6, 40)),
        Bars(peers: 8, movedMax: 1.15, promotedMin: 0.99, sets: (3, 40)),
        Bars(peers: 16, movedMax: 1.15, promotedMin: 0.99, sets: (2, 40)),
        Bars(peers: 40, movedMax: 1.5, promotedMin: 0.97, sets: (1, 20)),
        Bars(peers: 100, movedMax: 1.5, promotedMin: 0.92, sets: (1, 20)),
    ]

    @Test(arguments: bars)
    func oneLeaveOrJoinMovesLittle(_ bars: Bars) throws {
        #if DEBUG
        let sets = bars.sets.debug
        #else
        let sets = bars.sets.release
        #endif
        for set in 1...sets {
            let seed = UInt64(bars.peers * 1000 + set)
            var random = SeededRandom(seed: seed)
            let members = PlacementMember.drawn(bars.peers, from: &random)
            let change = try Change(members, without: members[Int.random(in: members.indices, using: &random)].id, copies: 2)
            #expect(change.moved <= bars.movedMax, "seed \(seed)")
            #expect(change.promoted >= bars.promotedMin, "seed \(seed)")
        }
    }

    /// A peer that joins takes slots over; who owned them stays as a holder, so nearly no key has to be loaded again.
    @Test func previousOwnersStayAsHolders() throws {
        var random = SeededRandom(seed: 21)
        let members = PlacementMember.drawn(10, from: &random)
        let change = try Change(members, without: members[3].id, copies: 2)
        #expect(change.keptByPreviousOwner >= 0.99, "seed 21")
    }

    /// With zones a neighbour of the removed peer's zone may be next in line. The copy's holder still holds the slot, though not always as
    /// its owner.
    @Test func copiesSurviveInOtherZones() throws {
        var random = SeededRandom(seed: 22)
        let members = PlacementMember.drawn(9, zones: 3, from: &random)
        let change = try Change(members, without: members[4].id, copies: 2)
        #expect(change.copyKept >= 0.99, "seed 22")
        #expect(change.moved <= 1.15, "seed 22")
    }
}

/// The placement with one peer and without it: read forwards a leave, backwards a join.
private struct Change {
    /// Slots with another owner, in units of the fair share of N peers.
    var moved = 0.0
    /// Of the peer's own slots: the share whose first copy's holder owns them without the peer,
    var promoted = 0.0
    /// the share whose first copy's holder holds them without the peer,
    var copyKept = 0.0
    /// and the share whose owner without the peer is a holder with it.
    var keptByPreviousOwner = 0.0

    init(_ members: [PlacementMember], without id: PeerID, copies: Int) throws {
        let with = try Placement.build(members: members, digest: 1, ranks: copies)
        let without = try Placement.build(members: members.filter { $0.id != id }, digest: 2, ranks: copies)
        let index = try #require(with.index(of: id))
        // Indices behind the peer are one lower without it.
        func rename(_ peer: UInt16) -> Int { Int(peer) < index ? Int(peer) : Int(peer) + 1 }
        var owned = 0.0
        for slot in Slot.all {
            let before = with.peerIndices(of: slot, copies: copies).map { Int($0) }
            let after = without.peerIndices(of: slot, copies: copies).map(rename)
            if before[0] != after[0] { moved += 1 }
            guard before[0] == index else { continue }
            owned += 1
            if after[0] == before[1] { promoted += 1 }
            if after.contains(before[1]) { copyKept += 1 }
            if before.contains(after[0]) { keptByPreviousOwner += 1 }
        }
        moved *= Double(members.count) / Double(Slot.count)
        promoted /= owned
        copyKept /= owned
        keptByPreviousOwner /= owned
    }
}

extension Slot {
    static var all: [Slot] { (0..<count).compactMap { Slot(index: $0) } }
}

extension Placement {
    /// The whole table, slot by slot.
    var allSeats: [UInt16] { Slot.all.flatMap { peerIndices(of: $0, copies: ranks) } }
}

extension PlacementMember {
    /// Members with random ids and weights, spread over the zones evenly.
    static func drawn(_ count: Int, zones: Int = 1, weights: ClosedRange<Int> = 1...1, from random: inout SeededRandom) -> [PlacementMember]
    {
        (0..<count).map { number in
            let id = PeerID(high: random.next(), low: random.next())
            return PlacementMember(id: id, weight: Int.random(in: weights, using: &random), zone: "zone-\(number % zones)")
        }
    }
}
