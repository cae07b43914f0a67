import PeerCacheCore
import PeerCacheProtocol
import Testing
import PeerCacheTestTraits

/// Tests takeovers that are delayed by a slow replica or interrupted by another membership change.
@Suite(.parallel) struct SlowTakeoverTests {
    /// The owner acknowledges a write and crashes. A slow replica may be the only remaining peer that has the write, so the new owner must
    /// wait for that replica.
    @Test(arguments: [false, true]) func successorOfCrashedOwnerWaitsForLateReplica(reportsInTime: Bool) throws {
        var cluster = MachineCluster(peers: 3, copies: [3])
        try cluster.setPlacement([0, 1, 2])
        cluster.run()
        let slot = try #require(cluster.slots(ownedBy: 2).first)
        cluster.pages = []
        cluster.unresponsive = [2]
        try cluster.setPlacement([0, 1])
        let successor = try #require(cluster.ids.firstIndex { $0 == cluster.placement.owner(of: slot) })
        let replica = 1 - successor

        cluster.run(seconds: 5) { $0.to != replica || (reportsInTime && !$0.isPull) }
        #expect(cluster.availability(of: slot, at: successor) == .promotedReplica)

        cluster.run()
        #expect(cluster.pages.contains { $0.from == replica && $0.to == successor && $0.slots.contains(slot) })
        #expect(cluster.availability(of: slot, at: successor) == .owner)
    }

    @Test(arguments: [false, true]) func replicaThatMayBeStaleIsNotReadDuringItsTakeover(learnsBeforeCrash: Bool) throws {
        var cluster = MachineCluster(peers: 3, copies: [2])
        try cluster.setPlacement([0, 1, 2])
        cluster.run()
        let slots = cluster.slots(ownedBy: 2)
        let notice = ReplicaMachine.Input.missed(SlotSet(slots), reportedBy: cluster.ids[2])
        func isPromoted(_ peer: Int) -> Bool {
            slots.contains { cluster.availability(of: $0, at: peer) == .promotedReplica }
        }

        if learnsBeforeCrash {
            cluster.handle(notice, at: 0)
        }
        try cluster.setPlacement([0, 1])
        if !learnsBeforeCrash {
            cluster.handle(notice, at: 0)
        }
        #expect(!isPromoted(0))

        #expect(isPromoted(1))
        cluster.handle(.leaseStatus(.lapsed), at: 1)
        cluster.handle(.leaseStatus(.held), at: 1)
        #expect(!isPromoted(1))
    }

    /// In a rolling deploy, a new peer starts while the remaining peers are still fetching slots from a peer that is leaving.
    @Test func joinDuringAnotherTransferNeedsFewRequests() throws {
        var cluster = MachineCluster(peers: 5, copies: [2, 3])
        try cluster.setPlacement([0, 1, 2, 3])
        cluster.run()
        try cluster.setPlacement([1, 2, 3], leaving: [0])
        cluster.run { !$0.isPull }
        var batches = 0
        cluster.run { call in
            if call.isPull {
                batches += 1
            }
            return !call.isPull || batches <= 100
        }
        try #require(cluster.machines[1...3].allSatisfy { $0.unsettledCount > 0 })

        try cluster.setPlacement([1, 2, 3, 4], leaving: [0])
        var requests = 0
        cluster.run(seconds: 2) { call in
            if call.from == 4 {
                requests += 1
            }
            return true
        }
        #expect(cluster.isSettled)
        // The new peer stores three quarters of the slots.
        let fullBatches = Slot.count * 3 / 4 / PullRequest.slotsMax
        #expect((fullBatches * 9 / 10...fullBatches * 2).contains(requests))
    }
}
