import PeerCacheCore
import PeerCacheMembership
import PeerCacheTestTraits
import PeerCacheTransport
import Testing

/// Tests peers whose cached DNS response lists none of the current instances.
@Suite(.realTime, .timeLimit(.minutes(1))) struct StaleDiscoveryTests {
    private func startPeer(uncached: @escaping DiscoverySource) async throws -> TransportFixture {
        let gone = try await TransportFixture(PeerID(high: 1, low: 1))
        await gone.stop()
        return try await TransportFixture(PeerID(high: 2, low: 2)) {
            $0.advertisedHost = "pod-2.test"
            $0.gossip.expectsOwnAddressInDiscovery = true
            $0.discovery = { [gone.address] }
            $0.uncachedDiscovery = { _ in try await uncached() }
        }
    }

    @Test func uncachedLookupFindsTheCluster() async throws {
        let member = try await TransportFixture(PeerID(high: 3, low: 3))
        // The member's IP address belongs to this machine, so the new peer would take it for its own.
        let peer = try await startPeer { [PeerAddress(host: "localhost", port: member.port)] }
        #expect(try await eventually { peer.transport.view?.members.count == 2 })
        await peer.stop()
        await member.stop()
    }

    @Test func leaverFindsItsSuccessorWhileTheNameIsCachedAsUnknown() async throws {
        let successor = try await TransportFixture(PeerID(high: 3, low: 3))
        let leaver = try await TransportFixture(PeerID(high: 2, low: 2)) {
            $0.discovery = { throw AddressResolutionError(host: "peers.test", reason: "no such name", isNameUnknown: true) }
            $0.uncachedDiscovery = { caller in caller == .leavingPeer ? [PeerAddress(host: "localhost", port: successor.port)] : [] }
        }
        leaver.transport.leave()
        #expect(try await eventually { successor.transport.view?.members.count == 2 })
        await leaver.stop()
        await successor.stop()
    }

    @Test func ownAddressInTheUncachedResultDoesNotEndTheSearch() async throws {
        let lookups = Lock(0)
        let peer = try await startPeer {
            lookups.withLock { $0 += 1 }
            return [PeerAddress(host: "pod-2.test", port: 7600)]
        }
        #expect(try await eventually { lookups.withLock { $0 } >= 2 })
        #expect(peer.transport.bootstrapStatus == .unlisted)
        await peer.stop()
    }
}
