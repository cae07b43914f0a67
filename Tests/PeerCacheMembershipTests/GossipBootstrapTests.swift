import PeerCacheCore
import PeerCacheMembership
import Testing
import PeerCacheTestTraits

/// Tests when a peer that knows no other members may assume that it is alone.
@Suite(.parallel) struct GossipBootstrapTests {
    private let seeds = (20..<23).map(GossipNetwork.address)

    @Test func peerIsAloneAfterTryingAllAddresses() throws {
        let bench = try GossipBench(joined: false)
        #expect(bench.machine.bootstrapStatus == nil, "discovery has not started yet")
        _ = bench.handle(.command(.join))
        #expect(bench.machine.bootstrapStatus == .searching)
        _ = bench.handle(.discovered(seeds, failed: false))
        for id: ConnectionID in 1...2 {
            _ = bench.handle(.connection(id, .refused))
        }
        #expect(bench.machine.bootstrapStatus == .searching)
        _ = bench.handle(.connection(3, .timedOut))
        #expect(bench.machine.bootstrapStatus == nil)
    }

    @Test(arguments: [false, true]) func searchContinuesWhileOnlyNewMembersAreKnown(findsCluster: Bool) throws {
        let bench = try GossipBench()
        var newcomer = GossipBench.record(7)
        var established = GossipBench.record(8)
        newcomer.started = bench.now.reading
        established.started = bench.now.reading.earlier(by: GossipBench.hours(1))
        _ = bench.handle(.discovered(seeds, failed: false))
        _ = bench.accept(newcomer)
        #expect(bench.machine.isSearching)
        if findsCluster {
            _ = bench.accept(established)
        } else {
            for id: ConnectionID in 1...3 {
                _ = bench.handle(.connection(id, .refused))
            }
        }
        #expect(!bench.machine.isSearching)
    }

    @Test func searchEndsEvenIfAddressesNeverRespond() throws {
        let slow = try GossipBench()
        _ = slow.handle(.discovered(seeds, failed: false))
        #expect(slow.machine.bootstrapStatus == .searching)
        _ = slow.advance(by: .seconds(11))
        #expect(slow.machine.bootstrapStatus == nil)
    }

    /// Without a discovery result, the peer cannot know that there are no others.
    @Test(arguments: [true, false]) func peerIsUndiscoveredUntilDiscoveryResponds(fails: Bool) throws {
        let bench = try GossipBench()
        if fails {
            _ = bench.handle(.discovered([], failed: true))
        }
        #expect(bench.machine.bootstrapStatus == .searching)
        _ = bench.advance(by: .seconds(11))
        #expect(bench.machine.bootstrapStatus == .undiscovered)
        _ = bench.handle(.discovered([], failed: false))
        #expect(bench.machine.bootstrapStatus == nil)
        _ = bench.handle(.discovered([], failed: true))
        #expect(bench.machine.bootstrapStatus == nil, "a failed discovery does not change the status")
    }

    @Test(arguments: [true, false]) func addressesOfALateResultAreTriedBeforeTheSearchEnds(isNameUnknown: Bool) throws {
        let bench = try GossipBench()
        _ = bench.handle(isNameUnknown ? .nameUnknown : .discovered([], failed: true))
        _ = bench.advance(by: .seconds(20))
        _ = bench.handle(.discovered(seeds, failed: false))
        #expect(bench.machine.isSearching)
        for id: ConnectionID in 1...3 {
            _ = bench.handle(.connection(id, .refused))
        }
        #expect(!bench.machine.isSearching)
    }

    @Test(arguments: [false, true]) func peerThatAlsoWaitedForDiscoveryDoesNotEndTheSearch(isResultPartial: Bool) throws {
        let bench = try GossipBench()
        var newcomer = GossipBench.record(7)
        newcomer.started = bench.now.reading
        _ = bench.handle(.discovered([], failed: true))
        _ = bench.advance(by: .seconds(20))
        _ = bench.handle(.discovered(seeds, failed: isResultPartial))
        _ = bench.accept(newcomer)
        #expect(bench.machine.isSearching)

        for _ in 0..<2 {
            _ = bench.advance(by: .seconds(6), answering: [7])
            _ = bench.handle(.discovered(seeds, failed: isResultPartial))
        }
        #expect(!bench.machine.isSearching, "repeated results do not prolong the search")
    }

    /// The other member has placed this peer, whose slots are unavailable until the search ends.
    @Test func searchEndsSoonAfterTheAddressesOfALatePartialResultAreTried() throws {
        let bench = try GossipBench()
        var member = GossipBench.record(7)
        member.started = bench.now.reading
        _ = bench.handle(.discovered([], failed: true))
        _ = bench.advance(by: .seconds(20))
        for id in bench.handle(.discovered(seeds, failed: true)).dialIDs {
            _ = bench.handle(.connection(id, .refused))
        }
        _ = bench.accept(member)
        _ = bench.advance(by: .seconds(3), answering: [7])
        #expect(!bench.machine.isSearching)
    }

    @Test(arguments: [false, true]) func waitingPeerKeepsSearchingIfAnotherNewcomerDialsIt(hasStaleResult: Bool) throws {
        var configuration = GossipConfiguration()
        configuration.expectsOwnAddressInDiscovery = true
        let bench = try GossipBench(configuration: configuration)
        var newcomer = GossipBench.record(7)
        newcomer.started = bench.now.reading
        let effects = bench.handle(hasStaleResult ? .discovered(seeds, failed: false) : .discovered([], failed: true))
        for id in effects.dialIDs {
            _ = bench.handle(.connection(id, .refused))
        }
        _ = bench.advance(by: .seconds(20))
        _ = bench.accept(newcomer)
        #expect(bench.machine.isSearching)

        _ = bench.advance(by: .seconds(3), answering: [7])
        #expect(!bench.machine.isSearching)
    }

    /// The first peer of a cluster starts before the cluster's DNS name exists. A new name takes time to propagate, so an unknown name does
    /// not prove that there are no other peers. The peer therefore waits before it assumes that it is alone.
    @Test func peerIsAloneAfterNamesStayUnknown() throws {
        let bench = try GossipBench()
        _ = bench.handle(.nameUnknown)
        #expect(bench.machine.bootstrapStatus == .searching)
        _ = bench.advance(by: .seconds(35))
        #expect(bench.machine.bootstrapStatus == .unlisted, "CoreDNS caches an unknown name for 30 s")
        _ = bench.advance(by: .seconds(6))
        #expect(bench.machine.bootstrapStatus == nil)
        // After a failed lookup, the peer no longer knows whether the name exists. The peer must then wait for the full time again, because
        // a name server that has just recovered may not list all peers yet.
        _ = bench.handle(.discovered([], failed: true))
        #expect(bench.machine.bootstrapStatus == .undiscovered)
        _ = bench.handle(.nameUnknown)
        _ = bench.advance(by: .seconds(39))
        _ = bench.handle(.nameUnknown)
        #expect(bench.machine.bootstrapStatus == .unlisted)
        _ = bench.advance(by: .seconds(2))
        #expect(bench.machine.bootstrapStatus == nil)
    }

    /// If a DNS response omits this peer, the response may have been cached before this peer started. Such a response may omit other new
    /// peers too.
    @Test(arguments: [true, false]) func peerWaitsUntilDiscoveryListsIt(isListedLater: Bool) throws {
        var configuration = GossipConfiguration()
        configuration.expectsOwnAddressInDiscovery = true
        let bench = try GossipBench(configuration: configuration)
        _ = bench.handle(.discovered(seeds, failed: false))
        for id: ConnectionID in 1...3 {
            _ = bench.handle(.connection(id, .refused))
        }
        #expect(bench.machine.bootstrapStatus == .unlisted)
        #expect(bench.advance(by: .milliseconds(1_500)).contains(.resolve), "discovery is retried soon")
        if isListedLater {
            _ = bench.handle(.discovered([GossipNetwork.address(5)], failed: false))
        } else {
            _ = bench.advance(by: .seconds(38))
            #expect(bench.machine.bootstrapStatus == .unlisted)
            _ = bench.advance(by: .seconds(6))  // The machine's time advances only on ticks.
        }
        #expect(bench.machine.bootstrapStatus == nil)
    }

    /// Discovery resolves only some of the names. The remaining names may belong to other peers, so the peer must not assume that it is
    /// alone.
    @Test func partlyFailedDiscoveryDoesNotCountAsResponse() throws {
        let bench = try GossipBench()
        let effects = bench.handle(.discovered(seeds, failed: true))
        #expect(
            effects.contains {
                if case .dial = $0 {
                    true
                } else {
                    false
                }
            },
            "the known addresses are dialled"
        )
        for id: ConnectionID in 1...3 {
            _ = bench.handle(.connection(id, .refused))
        }
        #expect(bench.machine.bootstrapStatus == .searching)
        _ = bench.advance(by: .seconds(11))
        #expect(bench.machine.bootstrapStatus == .undiscovered)
    }

    @Test(arguments: [false, true]) func failedDiscoveryIsRetriedSoon(knowsNewcomer: Bool) throws {
        let bench = try GossipBench()
        var newcomer = GossipBench.record(7)
        newcomer.started = bench.now.reading
        if knowsNewcomer {
            _ = bench.accept(newcomer)
        }
        _ = bench.handle(.discovered([], failed: true))
        #expect(bench.advance(by: .milliseconds(1_500)).contains(.resolve))
        _ = bench.handle(.discovered(seeds, failed: false))
        #expect(!bench.advance(by: .milliseconds(1_500)).contains(.resolve))
    }

    @Test(arguments: [ForeignReason.cluster, .secret, .clock, .http, .encryption, .certificate, .version, .settings])
    func foreignPeerAtDiscoveredAddressIsReported(
        reason: ForeignReason
    ) throws {
        let bench = try GossipBench()
        _ = bench.handle(.discovered(seeds, failed: false))
        let dialled = try #require(bench.machine.bootstrapStatus.map { _ in seeds })
        for id: ConnectionID in 1...2 {
            _ = bench.handle(.connection(id, .refused))
        }
        _ = bench.handle(.connection(3, .foreign(reason)))
        guard case .foreign(let address, reason) = bench.machine.bootstrapStatus else {
            Issue.record("\(bench.machine.bootstrapStatus as Any)")
            return
        }
        #expect(dialled.contains(address))
        // Finding a member of the cluster clears the status.
        _ = bench.accept(GossipBench.record(7))
        #expect(bench.machine.bootstrapStatus == nil)
    }

    @Test func foreignStatusClearsWhenForeignPeerIsGone() throws {
        let bench = try GossipBench()
        _ = bench.handle(.discovered([seeds[0]], failed: false))
        _ = bench.handle(.connection(1, .foreign(.secret)))
        var effects = bench.advance(by: .seconds(59))
        #expect(bench.machine.bootstrapStatus == .foreign(seeds[0], .secret))
        for _ in 0..<20 {
            for id in effects.dialIDs {
                _ = bench.handle(.connection(id, .refused))
            }
            effects = bench.advance(by: .seconds(1))
        }
        #expect(bench.machine.bootstrapStatus == nil)
        let other = try GossipBench()
        _ = other.handle(.discovered([seeds[0]], failed: false))
        _ = other.handle(.connection(1, .foreign(.secret)))
        _ = other.handle(.discovered([seeds[1]], failed: false))
        _ = other.handle(.connection(2, .refused))
        #expect(other.machine.bootstrapStatus == nil, "discovery no longer lists the address")
    }
}
