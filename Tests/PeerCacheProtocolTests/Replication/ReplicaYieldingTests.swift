import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTestTraits
import Testing

/// Tests how replicas give way to takeovers and requests after a planned change.
@Suite(.parallel) struct ReplicaYieldingTests {
    /// Returns a cluster in which peer 2 has just lost its slots, and is still reachable unless it has crashed.
    private func withoutLastPeer(hasCrashed: Bool, copies: [Int] = [2]) throws -> MachineCluster {
        var cluster = MachineCluster(peers: 3, copies: copies)
        try cluster.setPlacement([0, 1, 2])
        cluster.run()
        cluster.pages = []
        cluster.unresponsive = hasCrashed ? [2] : []
        try cluster.setPlacement([0, 1], leaving: hasCrashed ? [] : [2])
        return cluster
    }

    /// Returns whether a call fetches slots that peer 0 only replicates.
    private func isReplicaCopy(_ call: MachineCluster.Call, in placement: Placement) -> Bool {
        guard call.from == 0, case .pull(let request, _, _) = call.question else { return false }
        return placement.owner(of: request.slots[0]) != placement.members[0].id
    }

    /// Returns whether peer 0 is asking about slots that peer 1 owns.
    private func hasPoll(in cluster: MachineCluster) -> Bool {
        let replicated = SlotSet(cluster.slots(ownedBy: 1))
        return cluster.calls.contains { call in
            guard call.from == 0, case .report(let slots, _) = call.question else { return false }
            return !slots.intersection(replicated).isEmpty
        }
    }

    @Test func stuckTakeoverDelaysReplicasOnlyBriefly() throws {
        var cluster = try withoutLastPeer(hasCrashed: false)
        cluster.run { $0.to != 2 }
        let earlyCount = cluster.pages.count
        #expect(earlyCount == 0)

        cluster.run(seconds: 2) { $0.to != 2 }
        let laterCount = cluster.pages.count
        #expect(laterCount > 0)
    }

    @Test func missedWriteEndsTheYielding() throws {
        var cluster = try withoutLastPeer(hasCrashed: false)
        cluster.handle(.missed(SlotSet(cluster.slots(ownedBy: 1)), reportedBy: cluster.ids[1]), at: 0)
        cluster.run { $0.to != 2 }
        let receivers = Set(cluster.pages.map(\.to))
        #expect(receivers == [0])
    }

    @Test func crashOfTheLeavingPeerEndsTheYielding() throws {
        var cluster = try withoutLastPeer(hasCrashed: false)
        cluster.calls = []
        try cluster.setPlacement([0, 1])
        let hasPolled = hasPoll(in: cluster)
        #expect(hasPolled)
    }

    @Test(arguments: [[2], [1, 2]]) func pollsDoNotYieldWithASingleCopyCache(copies: [Int]) throws {
        let cluster = try withoutLastPeer(hasCrashed: false, copies: copies)
        let hasPolled = hasPoll(in: cluster)
        #expect(hasPolled == copies.contains(1))
    }

    @Test(arguments: [false, true]) func slowResponsePausesCopyingUnlessAPeerHasCrashed(hasCrashed: Bool) throws {
        var cluster = try withoutLastPeer(hasCrashed: hasCrashed)
        let placement = cluster.placement
        cluster.run { !isReplicaCopy($0, in: placement) }
        let index = try #require(cluster.calls.firstIndex { isReplicaCopy($0, in: placement) })
        let call = cluster.calls.remove(at: index)

        cluster.handle(.answered(call.id, .pulled(finishedSlotCount: 1, nextBucket: 0, bytes: 100)), at: 0)
        let hasContinued = cluster.calls.contains { isReplicaCopy($0, in: placement) }
        #expect(hasContinued == hasCrashed)

        cluster.run(seconds: 2)
        let unsettledCount = cluster.machines[0].unsettledCount
        #expect(unsettledCount == 0)
    }
}
