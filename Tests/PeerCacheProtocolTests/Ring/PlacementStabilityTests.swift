import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTestTools
import Testing
import PeerCacheTestTraits

/// Tests how many slots move when one peer joins or leaves. Each test case generates several random sets of members, and removes one member
/// from each set. The limits must hold for every set.
@Suite(.parallel) struct PlacementStabilityTests {
    struct Limits: Sendable, CustomTestStringConvertible {
        var peers: Int
        /// The maximum number of slots that change owners, as a multiple of one peer's fair share.
        var movedMax: Double
        /// Most of the removed peer's slots must get their first replica as the new owner. This is the minimum fraction of such slots.
        var promotedMin: Double
        /// The number of member sets to try. Debug builds try fewer, because they are about 20 times slower.
        var sets: (debug: Int, release: Int)
        var testDescription: String { "\(peers) peers" }
    }

    /// The limits are looser for large clusters. With 100 peers, each peer has only 164 slots, so even a few moved slots are a noticeable
    /// share.
    static let cases = [
        Limits(peers: 3, movedMax: 1.15, promotedMin: 0.99, sets: (8, 40)),
        Limits(peers: 5, movedMax: 1.15, promotedMin: 0.99, sets: (6, 40)),
        Limits(peers: 8, movedMax: 1.15, promotedMin: 0.99, sets: (3, 40)),
        Limits(peers: 16, movedMax: 1.15, promotedMin: 0.99, sets: (2, 40)),
        Limits(peers: 40, movedMax: 1.5, promotedMin: 0.97, sets: (1, 20)),
        Limits(peers: 100, movedMax: 1.5, promotedMin: 0.92, sets: (1, 20)),
    ]

    @Test(arguments: cases)
    func oneLeaveOrJoinMovesFewSlots(_ limits: Limits) throws {
        #if DEBUG
        let sets = limits.sets.debug
        #else
        let sets = limits.sets.release
        #endif
        for set in 1...sets {
            let seed = UInt64(limits.peers * 1000 + set)
            var random = SeededRandom(seed: seed)
            let members = PlacementMember.random(limits.peers, from: &random)
            let change = try Change(members, without: members[Int.random(in: members.indices, using: &random)].id, copies: 2)
            #expect(change.moved <= limits.movedMax, "seed \(seed)")
            #expect(change.promoted >= limits.promotedMin, "seed \(seed)")
        }
    }

    /// When a joining peer takes over slots, their previous owners remain replicas, so almost no key has to be loaded again.
    @Test func previousOwnersRemainReplicas() throws {
        var random = SeededRandom(seed: 21)
        let members = PlacementMember.random(10, from: &random)
        let change = try Change(members, without: members[3].id, copies: 2)
        #expect(change.keptByPreviousOwner >= 0.99, "seed 21")
    }

    /// With zones, a removed peer's slot may go to another peer in the removed peer's zone. The slot's first replica then stays a replica
    /// instead of becoming the owner.
    @Test func replicasInOtherZonesKeepTheirSlots() throws {
        var random = SeededRandom(seed: 22)
        let members = PlacementMember.random(9, zones: 3, from: &random)
        let change = try Change(members, without: members[4].id, copies: 2)
        #expect(change.replicaRetained >= 0.99, "seed 22")
        #expect(change.moved <= 1.15, "seed 22")
    }
}

/// Compares a placement that includes a given peer with a placement that does not. The comparison describes both a join and a departure of
/// that peer.
private struct Change {
    /// The number of slots that change owners, as a multiple of one peer's fair share.
    var moved = 0.0
    /// When the peer leaves, its slots get new owners. This is the fraction of those slots in which the first replica becomes the owner.
    var promoted = 0.0
    /// The fraction of the leaving peer's slots that the first replica still stores afterwards, either as a replica or as the owner.
    var replicaRetained = 0.0
    /// When the peer joins, it takes over slots. This is the fraction of those slots that the previous owner keeps as a replica.
    var keptByPreviousOwner = 0.0

    init(_ members: [PlacementMember], without id: PeerID, copies: Int) throws {
        let with = try Placement.build(members: members, digest: 1, ranks: copies)
        let without = try Placement.build(members: members.filter { $0.id != id }, digest: 2, ranks: copies)
        let index = try #require(with.index(of: id))
        // Removing the peer shifts the later indices down by one.
        func rename(_ peer: UInt16) -> Int {
            Int(peer) < index ? Int(peer) : Int(peer) + 1
        }
        var owned = 0.0
        for slot in Slot.all {
            let before = with.peerIndices(of: slot, copies: copies).map { Int($0) }
            let after = without.peerIndices(of: slot, copies: copies).map(rename)
            if before[0] != after[0] {
                moved += 1
            }
            guard before[0] == index else { continue }
            owned += 1
            if after[0] == before[1] {
                promoted += 1
            }
            if after.contains(before[1]) {
                replicaRetained += 1
            }
            if before.contains(after[0]) {
                keptByPreviousOwner += 1
            }
        }
        moved *= Double(members.count) / Double(Slot.count)
        promoted /= owned
        replicaRetained /= owned
        keptByPreviousOwner /= owned
    }
}

extension Slot {
    static var all: [Slot] { (0..<count).compactMap { Slot(index: $0) } }
}

extension Placement {
    /// The whole table, slot by slot.
    var allAssignments: [UInt16] { Slot.all.flatMap { peerIndices(of: $0, copies: ranks) } }
}

extension PlacementMember {
    /// Returns members with random IDs and weights, spread evenly over the zones.
    static func random(
        _ count: Int,
        zones: Int = 1,
        weights: ClosedRange<Int> = 1...1,
        from random: inout SeededRandom
    )
        -> [PlacementMember]
    {
        (0..<count).map { number in
            let id = PeerID(high: random.next(), low: random.next())
            return PlacementMember(id: id, weight: Int.random(in: weights, using: &random), zone: "zone-\(number % zones)")
        }
    }
}
