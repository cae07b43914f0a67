import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTestTraits
import Testing

/// Counts the messages with which a fifth peer joins four others.
@Suite(.parallel) struct HandoffCostTests {
    private static let joiner = 4

    private func joining(slotsAreEmpty: Bool = false) throws -> MachineCluster {
        var cluster = MachineCluster(peers: 5, copies: [2, 3])
        cluster.slotsAreEmpty = slotsAreEmpty
        try cluster.move(to: [0, 1, 2, 3])
        try cluster.setOwners([0, 1, 2, 3, Self.joiner])
        return cluster
    }

    private func isReportBetweenOldPeers(_ call: MachineCluster.Call) -> Bool {
        guard case .report = call.question else { return false }
        return call.from != Self.joiner && call.to != Self.joiner
    }

    @Test func displacedReplicasDoNotPollDuringTheFence() throws {
        let cluster = try joining()
        #expect(cluster.calls.count(where: isReportBetweenOldPeers) == 0)
    }

    @Test func emptySlotsTakeOnePollForEachPairOfPeers() throws {
        var cluster = try joining(slotsAreEmpty: true)
        var pollCount = 0
        cluster.run { call in
            pollCount += isReportBetweenOldPeers(call) ? 1 : 0
            return true
        }
        let isSettled = cluster.isSettled
        #expect(isSettled)
        #expect(pollCount == 4 * 3)
    }

    @Test func ownerReportsNoSlotThatItHasNotFetchedYet() throws {
        var cluster = try joining()
        let slots = cluster.slots(ownedBy: Self.joiner)
        let requester = cluster.ids[0]
        var effects: [ReplicaMachine.Effect] = []
        let report = cluster.machines[Self.joiner].answer(to: SlotSet(slots), of: requester, isEmpty: { _ in false }, into: &effects)
        let byteCount = report.bytes.count
        #expect(byteCount < 100)
    }

    @Test func pullsAskForAboutAsManySlotsAsFitIntoABatch() throws {
        var cluster = try joining()
        cluster.run { !$0.isPull }
        let first = try #require(cluster.calls.first { $0.isPull })
        cluster.calls = []
        cluster.pages = []
        cluster.handle(.answered(first.id, .pulled(finishedSlotCount: 4, nextBucket: 0, bytes: 1)), at: first.from)
        cluster.run()
        let batches = cluster.pages.filter { $0.from == first.to && $0.to == first.from }
        let sizes = batches.prefix(7).map(\.slots.count)
        #expect(sizes == [7, 11, 17, 26, 40, 61, PullRequest.slotsMax])
    }
}
