import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTestTraits
import Testing

/// Tests when a replica may read its own copy after the slot's owner has changed. Peer 2 is the first owner, and peer 0 succeeds it.
@Suite(.parallel) struct ReplicaSyncTests {
    private var cluster = MachineCluster(peers: 3, copies: [3])
    private let slot: Slot

    init() throws {
        try cluster.setPlacement([0, 1, 2])
        cluster.run(seconds: 5)
        let placement = cluster.placement
        let replicas = [2, 0, 1].map { [ids = cluster.ids] in ids[$0] }
        slot = try #require(Slot.all.first { placement.peers(of: $0, copies: 3) == replicas })
        try #require(cluster.syncedSlots[1].contains(slot))
        cluster.pages = []
    }

    @Test mutating func replicaIsNotInSyncUntilItHasHeardFromTheSuccessor() throws {
        cluster.unresponsive = [2]
        try cluster.setPlacement([0, 1])
        cluster.run { $0.from == 0 }
        #expect(cluster.availability(of: slot, at: 0) == .owner)
        #expect(cluster.availability(of: slot, at: 1) == .replica, "it still answers for an owner that does not")
        #expect(!cluster.syncedSlots[1].contains(slot))

        cluster.run(seconds: 5)
        #expect(cluster.syncedSlots[1].contains(slot))
    }

    @Test(arguments: [false, true]) mutating func replicaCopiesAgainAfterAHandoffWithAWriteInFlight(isInFlight: Bool) throws {
        if isInFlight {
            cluster.unverifiedWrites[2] = [cluster.ids[1]: SlotSet([slot])]
        }
        try cluster.setPlacement([0, 1], leaving: [2])
        cluster.run(seconds: 5)
        let hasCopied = cluster.pages.contains { $0.to == 1 && $0.slots.contains(slot) }
        #expect(hasCopied == isInFlight)
        #expect(cluster.syncedSlots[1].contains(slot))
    }
}
