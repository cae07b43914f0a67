import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTestTools
import Testing
import PeerCacheTestTraits

@Suite(.parallel) struct PlacementTests {
    /// The test cases, each with a number of peers and a number of ranks. Debug builds run fewer cases, because these builds are about 20
    /// times slower.
    static var boundCases: [(Int, Int)] {
        #if DEBUG
        [(3, 3), (4, 3), (8, 7), (16, 3), (100, 2), (1000, 2)]
        #else
        (3...40).map { ($0, min($0 - 1, 7)) } + [(3, 3), (64, 3), (100, 7), (200, 3), (300, 3), (500, 3), (700, 3), (1000, 3), (1000, 7)]
        #endif
    }

    @Test func memberOrderDoesNotAffectPlacement() throws {
        let seed: UInt64 = 11
        var random = SeededRandom(seed: seed)
        for count in [1, 7, 30] {
            var members = PlacementMember.random(count, zones: 3, weights: 0...4, from: &random)
            let placement = try Placement.build(members: members, digest: 1, ranks: 3)
            for _ in 0..<2 {
                members.shuffle(using: &random)
                let other = try Placement.build(members: members + members.prefix(2), digest: 1, ranks: 3)
                #expect(other.members == placement.members, "seed \(seed), \(count) members")
                #expect(other.allAssignments == placement.allAssignments, "seed \(seed), \(count) members")
            }
        }
    }

    /// Different versions must compute the same placement, so changing this fingerprint breaks rolling updates.
    @Test func placementOfKnownMemberSetNeverChanges() throws {
        var random = SeededRandom(seed: 12)
        let members = PlacementMember.random(20, zones: 3, weights: 1...3, from: &random)
        let placement = try Placement.build(members: members, digest: 1, ranks: 3)
        let fingerprint = placement.allAssignments.withUnsafeBytes { publicHash($0) }
        #expect(fingerprint == 158_194_794_311_658_420)
    }

    /// Up to 16 members visit every slot, and more members do not.
    @Test(
        arguments: [(5, 2_435_996_984_543_085_824), (16, 18_115_087_214_157_050_175), (17, 4_402_025_201_320_801_541)] as [(Int, UInt64)]
    )
    func placementOfEqualMembersNeverChanges(count: Int, expected: UInt64) throws {
        var random = SeededRandom(seed: 13)
        let members = PlacementMember.random(count, zones: 1, weights: 1...1, from: &random)
        let placement = try Placement.build(members: members, digest: 1, ranks: Placement.ranksMax)
        let fingerprint = placement.allAssignments.withUnsafeBytes { publicHash($0) }
        #expect(fingerprint == expected)
    }

    @Test(arguments: boundCases)
    func noPeerExceedsTheBoundAtAnyRank(count: Int, ranks: Int) throws {
        var random = SeededRandom(seed: UInt64(count))
        let members = PlacementMember.random(count, from: &random)
        let placement = try Placement.build(members: members, digest: 1, ranks: ranks)
        for rank in 0..<ranks {
            let counts = placement.slotCounts(rank: rank)
            #expect(counts.reduce(0, +) == Slot.count)
            let most = counts.max() ?? 0
            #expect(most <= (Slot.count * 105 + 100 * count - 1) / (100 * count), "seed \(count), rank \(rank)")
        }
    }

    @Test func everySlotHasDistinctPeers() throws {
        var random = SeededRandom(seed: 13)
        for (count, ranks) in [(1, 7), (3, 7), (7, 7), (20, 3)] {
            let members = PlacementMember.random(count, zones: 2, weights: 1...100, from: &random)
            let placement = try Placement.build(members: members, digest: 1, ranks: ranks)
            #expect(placement.ranks == min(count, ranks))
            let repeats = Slot.all.filter { Set(placement.peerIndices(of: $0, copies: ranks)).count < min(count, ranks) }
            #expect(repeats.isEmpty, "seed 13, \(count) members")
        }
    }

    @Test func lowerRanksDoNotDependOnHowManyAreKept() throws {
        var random = SeededRandom(seed: 14)
        for (count, zones) in [(4, 1), (6, 3)] {
            let members = PlacementMember.random(count, zones: zones, weights: 1...9, from: &random)
            let all = try Placement.build(members: members, digest: 1, ranks: 4)
            for ranks in 1...2 {
                let fewer = try Placement.build(members: members, digest: 1, ranks: ranks)
                let same = Slot.all.allSatisfy { fewer.peerIndices(of: $0, copies: 4) == all.peerIndices(of: $0, copies: ranks) }
                #expect(same, "seed 14, \(count) members, \(ranks) ranks")
            }
        }
    }

    @Test(arguments: [(3, 3, 3), (9, 3, 3), (12, 2, 3), (20, 4, 2)])
    func replicasAreInDistinctZones(count: Int, zones: Int, copies: Int) throws {
        var random = SeededRandom(seed: UInt64(count))
        let members = PlacementMember.random(count, zones: zones, from: &random)
        let placement = try Placement.build(members: members, digest: 1, ranks: copies)
        let zoneOf = placement.members.map { $0.zone.utf8.last }
        let crowded = Slot.all.filter { slot in
            Set(placement.peerIndices(of: slot, copies: copies).map { zoneOf[Int($0)] }).count < min(zones, copies)
        }
        #expect(crowded.isEmpty, "seed \(count)")
    }

    /// If one of two zones has a single peer, that peer must replicate every slot, even though this exceeds the load bound.
    @Test func zoneRuleTakesPrecedenceOverLoadBound() throws {
        var random = SeededRandom(seed: 15)
        var members = PlacementMember.random(18, from: &random)
        members[7].zone = "lonely"
        let placement = try Placement.build(members: members, digest: 1, ranks: 2)
        let soleInZone = try #require(placement.index(of: members[7].id))
        let without = Slot.all.filter { !placement.isReplica(soleInZone, of: $0, copies: 2) }
        #expect(without.isEmpty)
        #expect(placement.ownedSlotCounts == placement.slotCounts(rank: 0))
        let mostOwned = placement.slotCounts(rank: 0).max() ?? 0
        #expect(mostOwned <= (Slot.count * 105 + 1799) / 1800)
    }

    @Test func ownedSlotsFollowTheWeights() throws {
        var random = SeededRandom(seed: 16)
        let members = PlacementMember.random(9, weights: 0...3, from: &random)
        let placement = try Placement.build(members: members, digest: 1, ranks: 2)
        let total = members.reduce(0) { $0 + $1.weight }
        for rank in 0...1 {
            for (member, count) in zip(placement.members, placement.slotCounts(rank: rank)) {
                let fair = Double(Slot.count * member.weight) / Double(total)
                #expect(Double(count) <= (1.05 * fair).rounded(.up), "seed 16, rank \(rank)")
                if rank == 0 {
                    #expect(Double(count) >= 0.9 * fair, "seed 16")
                }
            }
        }
    }

    @Test func extremeWeightsDoNotTrap() throws {
        var random = SeededRandom(seed: 17)
        for weights in [[Int.max, .min, -1, 1, 1], [1000, 1, 1, 1], [0, 0], [1, 0]] {
            var members = PlacementMember.random(weights.count, from: &random)
            for index in members.indices {
                members[index].weight = weights[index]
            }
            let placement = try Placement.build(members: members, digest: 1, ranks: 3)
            #expect(placement.ranks == min(3, weights.count { $0 > 0 }))
            for (member, slotCount) in zip(placement.members, placement.replicaSlotCounts(copies: 7)) where member.weight <= 0 {
                #expect(slotCount == 0)
            }
        }
    }

    @Test func lookupsAgree() throws {
        var random = SeededRandom(seed: 18)
        let placement = try Placement.build(members: PlacementMember.random(9, from: &random), digest: 77, ranks: 3)
        #expect(placement.digest == 77)
        var slotsOfFirst = 0
        for slot in Slot.all {
            let peers = placement.peers(of: slot, copies: 2)
            let hash = UInt64(slot.index) << 50 | random.next() >> 14
            let owner = try #require(placement.ownerIndex(hash: hash))
            guard peers.count == 2, peers.first == placement.owner(of: slot), placement.members[owner].id == peers.first else {
                Issue.record("slot \(slot.index)")
                return
            }
            if placement.isReplica(0, of: slot, copies: 2) {
                slotsOfFirst += 1
            }
        }
        #expect(slotsOfFirst == placement.replicaSlotCounts(copies: 2)[0])
        #expect(placement.members.indices.allSatisfy { placement.index(of: placement.members[$0].id) == $0 })
        #expect(placement.index(of: .none) == nil)
        let slot = Slot(hash: 0)
        #expect(placement.peers(of: slot, copies: -1).isEmpty)
        #expect(placement.peers(of: slot, copies: 9).count == 3)
    }

    @Test func slotsOfADepartedOwnerHaveMoved() throws {
        var random = SeededRandom(seed: 19)
        let members = PlacementMember.random(2, from: &random)
        let pair = try Placement.build(members: members, digest: 1, ranks: 2)
        let survivor = Placement.single(members[0], digest: 2)
        let departedSlots = pair.slots(ownedBy: members[1].id)
        #expect(!departedSlots.isEmpty)
        #expect(survivor.slots(movedSince: pair) == departedSlots)
        #expect(survivor.slots(ownedBy: members[0].id) == Slot.all)
        #expect(survivor.slots(movedSince: .empty) == Slot.all)
    }

    @Test func emptyPlacementHasNoOwners() throws {
        for placement in [Placement.empty, try Placement.build(members: [], digest: 0, ranks: 2)] {
            #expect(placement.isEmpty)
            #expect(placement.owner(of: Slot(hash: .max)) == nil)
            #expect(placement.ownerIndex(hash: .max) == nil)
            #expect(placement.peers(of: Slot(hash: .max), copies: 2).isEmpty)
            #expect(!placement.isReplica(0, of: Slot(hash: 0), copies: 2))
        }
    }

    @Test func buildRejectsOutOfRangeRanksAndMemberCounts() {
        #expect(throws: PlacementError.ranks(0)) { try Placement.build(members: [], digest: 0, ranks: 0) }
        #expect(throws: PlacementError.ranks(8)) { try Placement.build(members: [], digest: 0, ranks: 8) }
        let members = [PlacementMember](repeating: PlacementMember(id: .none), count: 65_536)
        #expect(throws: PlacementError.members(65_536)) { try Placement.build(members: members, digest: 0, ranks: 1) }
    }
}

extension Placement {
    /// Returns how many slots each member stores if every slot has `copies` replicas. The counts are in the order of ``members``.
    fileprivate func replicaSlotCounts(copies: Int) -> [Int] {
        (0..<copies).reduce(into: Array(repeating: 0, count: members.count)) { total, rank in
            for (index, count) in slotCounts(rank: rank).enumerated() {
                total[index] += count
            }
        }
    }
}
