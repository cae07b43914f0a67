import PeerCache
import PeerCacheTestTraits
import PeerCacheTesting
import Testing
@testable import PeerCacheTestSupport

/// Runs the samples in `counters.md`.
@Suite(.realTime) struct CounterSampleTests {
    private struct Cart: Codable, Equatable, Sendable {
        var productIDs: [Int]
    }

    @Test func updateStartsACounterAtOne() async throws {
        let process = try CacheProcess(cluster: "shop")
        let counters = process.peer.cache("counters", key: String.self, value: Int.self, options: .cacheOnly())

        let visits = try await counters.update("visits") { count in
            count = (count ?? 0) + 1
            return count
        }

        #expect(visits == 1)
        #expect(try await counters.get("visits") == 1)
    }

    @Test func strictCacheWorksAloneInATest() async throws {
        let process = try CacheProcess(cluster: "shop") { configuration in
            configuration.minimumPeers = 2  // More than half of the instances that you start.
        }
        let carts = process.peer.cache("carts", key: Int.self, value: Cart.self, options: .strict(ttl: .hours(24)))
        try await process.start()

        try await carts.set(42, Cart(productIDs: [7]))
        let cart = try await carts.get(42)  // On any instance, this returns no older cart.

        #expect(cart == Cart(productIDs: [7]))
        await process.stop()
    }

    @Test func strictCacheNeedsMinimumPeersInAServer() async throws {
        let process = try makeServer(minimumPeers: nil)
        _ = makeCarts(on: process.peer)

        let error = await #expect(throws: PeerCacheError.self) { try await process.start() }
        #expect(error?.code == .invalidConfiguration)
        await process.stop()
    }

    @Test func strictCacheWorksOnceASecondServerHasStarted() async throws {
        let first = try makeServer(minimumPeers: 2)
        let firstCarts = makeCarts(on: first.peer)
        try await first.start()
        let error = await #expect(throws: PeerCacheError.self) { try await firstCarts.get(42) }
        #expect(error?.code == .quorumUnavailable)

        let address = try #require(first.peer.address)
        let second = try makeServer(minimumPeers: 2, discovery: .peers([address]))
        let secondCarts = makeCarts(on: second.peer)
        try await second.start()

        // Calls throw until the two peers have formed a quorum.
        let cart = Cart(productIDs: [7])
        try await eventually("a write succeeds") { (try? await firstCarts.set(42, cart)) != nil }
        #expect(try await secondCarts.get(42) == cart)
        await second.stop()
        await first.stop()
    }

    @Test func strictValueSurvivesOneCrashOfThree() async throws {
        let cart = Cart(productIDs: [7])
        try await withTestCluster(3, configure: { $0.minimumPeers = 2 }, prepare: { _ = makeCarts(on: $0) }) { cluster in
            let carts = cluster.peers.map(makeCarts)
            try await carts[0].set(42, cart)
            try await cluster.kill(cluster.peers[0])
            #expect(try await carts[1].get(42) == cart)
        }
    }

    private func makeCarts(on peer: CachePeer) -> Cache<Int, Cart> {
        peer.cache("carts", key: Int.self, value: Cart.self, options: .strict(ttl: .hours(24)))
    }

    /// Returns a process that runs as it does outside a test runner, but on a free loopback port.
    private func makeServer(minimumPeers: Int?, discovery: CachePeerConfiguration.Discovery = .none) throws -> CacheProcess {
        try CacheProcess(cluster: "shop", mode: .server, environment: [:]) { configuration in
            configuration = testConfiguration()
            configuration.discovery = discovery
            configuration.minimumPeers = minimumPeers
        }
    }
}
