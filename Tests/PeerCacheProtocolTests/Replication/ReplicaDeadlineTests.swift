import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTestTools
import PeerCacheTestTraits
import Testing

@Suite(.parallel) struct ReplicaDeadlineTests {
    /// Calls fail at random, and a machine gets a tick only when it has asked for one.
    @Test(arguments: [1, 2, 3] as [UInt64]) func deadlinesAloneCompleteAJoinAndALeave(seed: UInt64) throws {
        var random = SeededRandom(seed: seed)
        var cluster = MachineCluster(peers: 3, copies: [1, 2])
        try cluster.move(to: [0, 1])

        cluster.handle(.copyAhead(try cluster.makePlacement(owners: [0, 1, 2])), at: 2)
        cluster.runOnDeadlines { Bool.random(using: &random) }
        let slotsToCopy = cluster.machines[2].slotsToCopyAhead
        #expect(slotsToCopy == 0, "seed \(seed)")

        for owners in [[0, 1, 2], [1, 2]] {
            try cluster.setOwners(owners)
            cluster.runOnDeadlines { Bool.random(using: &random) }
            let isSettled = cluster.isSettled
            let deadlines = cluster.machines.compactMap(\.nextDeadline)
            #expect(isSettled, "seed \(seed)")
            #expect(deadlines.isEmpty, "seed \(seed)")
        }
    }
}
