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

    private func refuseDials(forSeconds seconds: Int, on bench: GossipBench) {
        for _ in 0..<(seconds * 10) {
            for dial in bench.advance(by: .milliseconds(100)).dialIDs {
                _ = bench.handle(.connection(dial, .refused))
            }
        }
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
        refuseDials(forSeconds: 15, on: bench)
        #expect(bench.machine.unreachedAddresses.isEmpty)
        refuseDials(forSeconds: 15, on: bench)
        #expect(bench.machine.unreachedAddresses.count == 1)
    }

    @Test func laterInstanceBehindADroppingFirewallCountsWithinSeconds() throws {
        let bench = try GossipBench()
        _ = bench.handle(.discovered([], failed: false))
        _ = bench.advance(by: .seconds(60))
        try discover(other, failingWith: .timedOut, on: bench)
        #expect(bench.machine.unreachedAddresses.isEmpty)
        _ = bench.advance(by: .seconds(3))
        _ = bench.handle(.discovered([other], failed: false))
        #expect(bench.machine.unreachedAddresses.count == 1)
    }

    @Test func advertisedAddressNeedNotBeReachable() throws {
        let bench = try GossipBench(20)
        _ = bench.handle(.discovered([other], failed: false))
        _ = bench.advance(by: .seconds(60))
        #expect(bench.machine.unreachedAddresses.isEmpty)
    }

    @Test(arguments: [DeathCause.crashed, .silent]) func deadMemberCountsLaterIfItHasCrashed(cause: DeathCause) throws {
        let bench = try GossipBench()
        let connection = bench.accept(GossipBench.record(3))
        let alive = Member(GossipBench.record(20), status: .alive)
        let dead = Member(GossipBench.record(20), status: .dead, cause: cause, since: bench.now.reading)
        for member in [alive, dead] {
            let update = GossipMessage.updates(placement: bench.machine.snapshot().digest, [MemberUpdate(member, withRecord: true)])
            _ = bench.handle(.message(update, from: GossipBench.id(3), on: connection))
        }
        _ = bench.handle(.connection(connection, .closedByPeer(.leaving)))
        _ = bench.handle(.discovered([other], failed: false))
        _ = bench.advance(by: .seconds(50))
        _ = bench.handle(.discovered([other], failed: false))
        try #require(bench.status(20) == .dead)
        #expect(bench.machine.unreachedAddresses.isEmpty == (cause == .crashed))
        _ = bench.advance(by: .seconds(40))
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

    private func makeBenchAfterLeave(failingWith outcome: GossipMachine.ConnectionOutcome) throws -> GossipBench {
        let bench = try GossipBench()
        let connection = bench.accept(GossipBench.record(20))
        _ = bench.handle(.connection(connection, .closedByPeer(.leaving)))
        try #require(bench.status(20) == .left)
        try discover(other, failingWith: outcome, on: bench)
        return bench
    }

    @Test(arguments: [GossipMachine.ConnectionOutcome.timedOut, .foreign(.settings)])
    func addressOfALeaverCountsAfterAMinute(outcome: GossipMachine.ConnectionOutcome) throws {
        let bench = try makeBenchAfterLeave(failingWith: outcome)
        _ = bench.advance(by: .seconds(50))
        _ = bench.handle(.discovered([other], failed: false))
        #expect(bench.machine.unreachedAddresses.isEmpty)
        _ = bench.advance(by: .seconds(11))
        _ = bench.handle(.discovered([other], failed: false))
        #expect(bench.machine.unreachedAddresses.count == 1)
    }

    @Test func addressOfALeaverDoesNotCountBeforeTheNextLookup() throws {
        let bench = try makeBenchAfterLeave(failingWith: .timedOut)
        _ = bench.advance(by: .seconds(66))
        #expect(bench.machine.unreachedAddresses.isEmpty)
    }

    @Test func refusalsAtTheAddressOfALeaverDoNotCount() throws {
        let bench = try makeBenchAfterLeave(failingWith: .refused)
        refuseDials(forSeconds: 70, on: bench)
        _ = bench.handle(.discovered([other], failed: false))
        #expect(bench.machine.unreachedAddresses.isEmpty)
    }
}
