import PeerCacheCore
import PeerCacheMembership
import PeerCacheTestTraits
import Testing

/// Tests how a leaving peer and its successor find each other through DNS.
@Suite(.parallel) struct GossipSuccessorTests {
    private let own = GossipNetwork.address(5)
    private let other = GossipNetwork.address(7)

    private func makeBench(discovering addresses: [PeerAddress]) throws -> GossipBench {
        var configuration = GossipConfiguration()
        configuration.expectsOwnAddressInDiscovery = true
        let bench = try GossipBench(configuration: configuration)
        for id in bench.handle(.discovered(addresses, failed: false)).dialIDs {
            _ = bench.handle(.connection(id, .refused))
        }
        return bench
    }

    @Test func lastLeaverKeepsDiallingANewAddress() throws {
        let bench = try makeBench(discovering: [own])
        #expect(bench.handle(.command(.leave)).resolves == 1)
        #expect(!bench.machine.expectsSuccessor)

        var dials = bench.handle(.discovered([other], failed: false)).dialIDs
        for _ in 0..<100 {
            _ = bench.handle(.connection(try #require(dials.first), .timedOut))
            dials = bench.advance(by: .milliseconds(150)).dialIDs
        }
        #expect(bench.machine.expectsSuccessor)
        #expect(bench.machine.unreachedAddresses.isEmpty, "a successor that is starting causes no doubt")
    }

    @Test func leaverSearchesOnlyWhileNoMemberCouldTakeOver() throws {
        let bench = try makeBench(discovering: [own])
        let connection = bench.accept(GossipBench.record(7))
        let effects = bench.handle(.command(.leave)) + bench.advance(by: .seconds(2), answering: [7])
        #expect(effects.resolves == 0)

        _ = bench.handle(.connection(connection, .closedByPeer(.leaving)))
        #expect(bench.advance(by: .seconds(1)).resolves > 0)
    }

    @Test func memberThatHasLeftIsNoSuccessor() throws {
        let bench = try makeBench(discovering: [own])
        let connection = bench.accept(GossipBench.record(7))
        _ = bench.handle(.discovered([own, other], failed: false))
        _ = bench.handle(.connection(connection, .closedByPeer(.leaving)))
        _ = bench.handle(.command(.leave))
        _ = bench.handle(.discovered([own, other], failed: false))
        #expect(!bench.machine.expectsSuccessor)
    }

    @Test func foreignProcessIsNoSuccessor() throws {
        let bench = try makeBench(discovering: [own])
        _ = bench.handle(.command(.leave))
        let dial = try #require(bench.handle(.discovered([other], failed: false)).dialIDs.first)
        _ = bench.handle(.connection(dial, .foreign(.cluster)))
        #expect(!bench.machine.expectsSuccessor)
    }

    @Test func successorIsNoLongerExpectedWhenTheNameDisappears() throws {
        let bench = try makeBench(discovering: [own])
        _ = bench.handle(.command(.leave))
        _ = bench.handle(.discovered([other], failed: false))
        _ = bench.handle(.nameUnknown)
        #expect(!bench.machine.expectsSuccessor)
    }

    /// This is the second of two deploys in a row. The cached response dates from before the first one.
    @Test func leaverThatWasNeverListedWaitsForARecentResult() throws {
        let bench = try makeBench(discovering: [other])
        _ = bench.handle(.command(.leave))
        _ = bench.handle(.discovered([other], failed: false))
        #expect(bench.machine.expectsSuccessor)
        _ = bench.handle(.discovered([own], failed: false))
        #expect(!bench.machine.expectsSuccessor)
    }

    @Test func newPeerGivesItsPredecessorHalfASecond() throws {
        let bench = try makeBench(discovering: [own])
        _ = bench.advance(by: .milliseconds(499))
        #expect(bench.machine.isSearching)
        _ = bench.advance(by: .milliseconds(1))
        #expect(!bench.machine.isSearching)
    }

    @Test func staleResultIsBypassedUntilAMemberIsFound() throws {
        let bench = try makeBench(discovering: [other])
        #expect(bench.advance(by: .milliseconds(300)).resolves == 1)
        #expect(bench.machine.needsUncachedDiscovery)
        _ = bench.accept(GossipBench.record(8))
        #expect(!bench.machine.needsUncachedDiscovery)
    }

    @Test func unansweredDialsToStaleAddressesDoNotDelayANewOne() throws {
        let stale = (20..<25).map(GossipNetwork.address)
        let bench = try makeBench(discovering: stale)
        _ = bench.advance(by: .milliseconds(300))
        #expect(bench.handle(.discovered(stale + [other], failed: false)).dialled.contains(other))
    }
}
