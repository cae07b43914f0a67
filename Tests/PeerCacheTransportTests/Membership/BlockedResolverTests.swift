import CPeerCacheTestResolver
import PeerCacheCore
import PeerCacheMembership
import PeerCacheTestTraits
import PeerCacheTransport
import Testing

/// Checks that IP addresses can be dialled while the system's resolver is blocked.
@Suite(.realTime, .serialized, .timeLimit(.minutes(1))) struct BlockedResolverTests {
    @Test func ipAddressesBypassResolver() async throws {
        peercache_test_hold_resolver(true)
        defer { peercache_test_hold_resolver(false) }
        let first = try await TransportFixture(PeerID(high: 1, low: 1))
        let listener = try RawListener()
        listener.stop()
        let seeds = [first.address, listener.address]
        let second = try await TransportFixture(PeerID(high: 2, low: 2)) { $0.discovery = { seeds } }
        #expect(try await eventually { second.evidence.contains(.refused) })
        #expect(try await eventually { second.transport.view?.members.count == 2 })
        await second.stop()
        await first.stop()
    }
}
