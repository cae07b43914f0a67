import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTestTraits
import Testing

/// Tests takeovers from an owner that was serving its slots until they moved.
@Suite(.parallel) struct OrderlyHandoffTests {
    private func settled(owners: [Int], copies: Int = 1) throws -> MachineCluster {
        var cluster = MachineCluster(peers: 3, copies: [copies])
        try cluster.move(to: owners)
        return cluster
    }

    @Test func lateMemberBlocksOnlyItsOwnSlots() throws {
        var cluster = try settled(owners: [0, 1])
        let handedOff = cluster.slots(ownedBy: 0)
        try cluster.move(to: [2], late: [1])
        #expect(Slot.all.filter { cluster.availability(of: $0, at: 2) == .owner } == handedOff)
        #expect(cluster.machines[2].membersAwaitedByTakeover == [cluster.ids[1]])

        try cluster.move(to: [2])
        #expect(cluster.isSettled)
        #expect(cluster.machines[2].membersAwaitedByTakeover.isEmpty)
    }

    @Test(arguments: [.leaseStatus(.lapsed), .returned, .resumed] as [ReplicaMachine.Input])
    func lossOfContactWithdrawsTheHandoff(input: ReplicaMachine.Input) throws {
        var cluster = try settled(owners: [0])
        cluster.unresponsive = [2]
        try cluster.setOwners([1])
        cluster.handle(input, at: 0)
        #expect(cluster.machines[0].unfencedSlots.isEmpty)
        cluster.run()
        #expect(cluster.servedCount(at: 1) == 0)
    }

    @Test func replacedOwnerCannotHandOff() throws {
        var cluster = try settled(owners: [0])
        cluster.unresponsive = [0]
        try cluster.setOwners([2], dead: [0])
        cluster.run()
        try cluster.move(to: [1], late: [2])
        #expect(cluster.servedCount(at: 2) == Slot.count)
        #expect(cluster.servedCount(at: 1) == 0)
    }

    /// Peer 0 sees only the placements in which peer 1 is the owner.
    @Test func handoffIsUsedOnlyOnce() throws {
        var cluster = try settled(owners: [0])
        try cluster.setOwners([1])
        cluster.run { $0.from != 0 }
        try cluster.move(to: [2], late: [0])
        try cluster.move(to: [0], late: [0, 2])
        try cluster.move(to: [1], late: [2])
        #expect(cluster.servedCount(at: 2) == Slot.count)
        #expect(cluster.servedCount(at: 1) == 0)
    }

    @Test func replicaThatSkippedTheHandoffCopiesTheSlot() throws {
        var cluster = try settled(owners: [0, 2], copies: 2)
        let handedOff = SlotSet(cluster.slots(ownedBy: 0))
        try cluster.move(to: [1], late: [2])
        cluster.pages = []
        try cluster.move(to: [1, 2])
        let slot = try #require(cluster.slots(ownedBy: 1).first { handedOff.contains($0) })
        #expect(cluster.pages.contains { $0.to == 2 && $0.modes[slot] != nil })
    }

    @Test func placementThatMovesNoSlotStopsNoServing() throws {
        var cluster = try settled(owners: [0])
        cluster.changes = []
        try cluster.setOwners([0], dead: [2])
        try cluster.setOwners([0])
        #expect(cluster.servedCount(at: 0) == Slot.count)
        #expect(cluster.changes.isEmpty)
        #expect(cluster.machines[0].membersAwaitedByTakeover.isEmpty)
    }

    @Test func previousOwnerServesHitsUntilItReports() throws {
        var cluster = try settled(owners: [0])
        let slot = try #require(cluster.slots(ownedBy: 0).first)
        try cluster.setOwners([1])
        cluster.run { $0.to != 0 }
        #expect(cluster.machines[0].unfencedSlots.contains(slot))
        #expect(cluster.machines[1].takeoverSources.unfencedOwner(of: slot) == cluster.ids[0])
        #expect(cluster.machines[1].takeoverSources.source(of: slot) == nil)

        cluster.run { !$0.isPull }
        #expect(cluster.machines[0].unfencedSlots.isEmpty)
        #expect(cluster.machines[1].takeoverSources.unfencedOwner(of: slot) == nil)
        #expect(cluster.machines[1].takeoverSources.source(of: slot) == cluster.ids[0])
    }

    @Test func previousOwnerStopsServingHitsIfTheSlotMovesAgain() throws {
        var cluster = try settled(owners: [0])
        try cluster.setOwners([1])
        try cluster.setOwners([2])
        #expect(cluster.machines[0].unfencedSlots.isEmpty)
        #expect(cluster.machines[1].unfencedSlots.isEmpty)
    }
}
