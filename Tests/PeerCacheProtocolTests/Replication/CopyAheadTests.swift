import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTestTraits
import Testing

/// Tests how peer 2 copies all slots from peers 0 and 1 before it owns them.
@Suite(.parallel) struct CopyAheadTests {
    private func copying() throws -> MachineCluster {
        var cluster = MachineCluster(peers: 3, copies: [1])
        try cluster.move(to: [0, 1])
        cluster.handle(.copyAhead(try cluster.makePlacement(owners: [2])), at: 2)
        return cluster
    }

    private func discardCount(in cluster: MachineCluster) -> Int {
        cluster.changes.count { $0 == (2, .discard) }
    }

    @Test func sickOwnerDoesNotDelayTheOthers() throws {
        var cluster = try copying()
        #expect(cluster.machines[2].slotsToCopyAhead == Slot.count)
        cluster.unresponsive = [0]
        cluster.run()
        #expect(cluster.machines[2].slotsToCopyAhead == cluster.slots(ownedBy: 0).count)
        #expect(Slot.all.allSatisfy { cluster.availability(of: $0, at: 2) == .unavailable })
    }

    @Test func completeCopyIsCopiedWhileItsOwnerWaitsForReports() throws {
        var cluster = try copying()
        cluster.handle(.returned, at: 0)
        cluster.run { $0.from == 2 }
        let servedCount = cluster.servedCount(at: 0)
        let copiedCount = cluster.machines[2].provisionalSlots.count
        #expect(servedCount == 0)
        #expect(copiedCount == Slot.count)
    }

    @Test func orderlyTakeoverKeepsProvisionalEntries() throws {
        var cluster = try copying()
        cluster.run()
        #expect(cluster.machines[2].slotsToCopyAhead == 0)
        try cluster.setOwners([2])
        cluster.handle(.copyAhead(nil), at: 2)
        cluster.run()
        #expect(cluster.servedCount(at: 2) == Slot.count)
        #expect(discardCount(in: cluster) == 0)
        #expect(cluster.machines[2].provisionalSlots.isEmpty)
    }

    @Test func provisionalEntriesAreDiscardedIfTheOwnerCrashes() throws {
        var cluster = try copying()
        cluster.run()
        let lostCount = cluster.slots(ownedBy: 0).count
        cluster.unresponsive = [0]
        try cluster.setOwners([2], dead: [0])
        cluster.run()
        #expect(discardCount(in: cluster) == lostCount)
    }

    @Test func cancellingFreesTheSlotsAndIgnoresBatchesInFlight() throws {
        var cluster = try copying()
        cluster.run { !$0.isPull }
        let call = try #require(cluster.calls.first { $0.isPull })
        cluster.handle(.copyAhead(nil), at: 2)
        #expect(cluster.machines[2].batchModes(of: call.id).isEmpty)
        #expect(cluster.machines[2].slotsToCopyAhead == 0)
        #expect(discardCount(in: cluster) == 2 * PullRequest.slotsMax)
    }

    @Test func copyingEndsOnceThePeerOwnsSlots() throws {
        var cluster = try copying()
        // The peer gets only some of the slots that it expected.
        try cluster.setOwners([0, 1, 2])
        #expect(cluster.machines[2].slotsToCopyAhead == 0)
        cluster.run()
        #expect(cluster.machines[2].provisionalSlots.isEmpty)
        #expect(cluster.servedCount(at: 2) == cluster.slots(ownedBy: 2).count)
    }
}
