import PeerCacheCore
import PeerCacheMembership
import PeerCacheTestTraits
import Testing

/// Tests which discovered addresses make a lone peer doubt that it is the only instance.
@Suite(.parallel) struct GossipUnreachedTests {
    private let other = GossipNetwork.address(20)

    private func discover(_ address: PeerAddress, failingWith outcome: GossipMachine.ConnectionOutcome, on bench: GossipBench) throws {
        let effects = bench.handle(.discovered([address], failed: false))
        let dial = try #require(effects.dialIDs.first)
        _ = bench.handle(.connection(dial, outcome))
    }

    @Test(arguments: [GossipMachine.ConnectionOutcome.timedOut, .refused, .foreign(.settings)])
    func failureDuringTheSearchCountsUntilAMemberJoins(outcome: GossipMachine.ConnectionOutcome) throws {
        let bench = try GossipBench()
        try discover(other, failingWith: outcome, on: bench)
        #expect(bench.machine.unreachedAddresses.map(\.address) == [other])
        _ = bench.accept(GossipBench.record(7))
        #expect(bench.machine.unreachedAddresses.isEmpty)
    }

    @Test(arguments: [ForeignReason.isSelf, .cluster, .region]) func ownAddressAndOtherClustersDoNotCount(reason: ForeignReason) throws {
        let bench = try GossipBench()
        try discover(other, failingWith: .foreign(reason), on: bench)
        #expect(bench.machine.unreachedAddresses.isEmpty)
    }

    @Test func closedLoopbackPortDoesNotCount() throws {
        let bench = try GossipBench()
        try discover(PeerAddress(host: "127.0.0.1", port: 7_601), failingWith: .refused, on: bench)
        #expect(bench.machine.unreachedAddresses.isEmpty)
    }

    @Test func successorGetsTimeToStartListening() throws {
        let bench = try GossipBench()
        _ = bench.handle(.discovered([], failed: false))
        _ = bench.advance(by: .seconds(60))
        try discover(other, failingWith: .refused, on: bench)
        _ = bench.advance(by: .seconds(15))
        #expect(bench.machine.unreachedAddresses.isEmpty)
        _ = bench.advance(by: .seconds(15))
        #expect(bench.machine.unreachedAddresses.count == 1)
    }

    @Test func emptyResultEndsTheDoubtButFailedLookupDoesNot() throws {
        let bench = try GossipBench()
        try discover(other, failingWith: .timedOut, on: bench)
        _ = bench.handle(.discovered([], failed: true))
        #expect(bench.machine.unreachedAddresses.count == 1)
        _ = bench.handle(.discovered([], failed: false))
        #expect(bench.machine.unreachedAddresses.isEmpty)
    }

    @Test func predecessorThatLeftDoesNotCount() throws {
        let bench = try GossipBench()
        let connection = bench.accept(GossipBench.record(20))
        _ = bench.handle(.connection(connection, .closedByPeer(.leaving)))
        try #require(bench.status(20) == .left)
        try discover(other, failingWith: .timedOut, on: bench)
        #expect(bench.machine.unreachedAddresses.isEmpty)
    }
}
