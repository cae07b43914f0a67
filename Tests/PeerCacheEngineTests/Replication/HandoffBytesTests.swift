import PeerCacheTestTraits
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Compares the bytes that peers fetch with the values that have to move.
@Suite(.simulated) struct HandoffBytesTests {
    private static let productCount = 600
    private static let cartCount = 40
    private static let product = String(repeating: "p", count: 2_000)

    private func products(_ peer: CachePeer) -> Cache<Int, String> {
        peer.cache("products", key: Int.self, value: String.self, options: .reloadable().with(nearFor: .zero))
    }

    private func carts(_ peer: CachePeer, isStrict: Bool) -> Cache<Int, String> {
        let options = isStrict ? CacheOptions.strict : CacheOptions.reloadable().with(copies: 3)
        return peer.cache("carts", key: Int.self, value: String.self, options: options)
    }

    private func entryCount(of cache: String, at peers: [CachePeer]) -> Int {
        peers.reduce(0) { $0 + ($1.snapshot().caches[cache]?.entries ?? 0) }
    }

    private func pulledBytes(_ peers: [CachePeer]) -> Int {
        peers.reduce(0) { $0 + Int($1.cluster.counters.value(.bytesPulled)) }
    }

    private func settle(_ peers: [CachePeer]) async throws {
        try await eventually("every value has its replicas") {
            let areReady = peers.allSatisfy { $0.readiness.isReady && $0.snapshot().memberCount == peers.count }
            guard areReady, entryCount(of: "products", at: peers) == 2 * Self.productCount else { return false }
            return entryCount(of: "carts", at: peers) == 3 * Self.cartCount
        }
    }

    @Test(arguments: [false, true]) func cacheWithMoreCopiesMovesNoValuesOfOtherCaches(isStrict: Bool) async throws {
        try await withCluster(of: 3, configure: { $0.minimumPeers = 2 }) { peers in
            let productCaches = peers.map(products)
            let cartCaches = peers.map { carts($0, isStrict: isStrict) }
            try await eventually("all peers are ready") { peers.allSatisfy { $0.readiness.isReady } }
            for key in 0..<Self.productCount {
                try await productCaches[0].set(key, Self.product)
            }
            for key in 0..<Self.cartCount {
                try await cartCaches[0].set(key, "cart")
            }
            try await settle(peers)
            let pulledBefore = pulledBytes(peers)

            let joiner = try CachePeer(configuration: testConfiguration(seeds: [try #require(peers[0].address)]) { $0.minimumPeers = 2 })
            _ = products(joiner)
            _ = carts(joiner, isStrict: isStrict)
            var minimum = 0
            try await withGracefulShutdown(joiner) {
                try await settle(peers + [joiner])
                minimum = entryCount(of: "products", at: [joiner]) * Self.product.count
            }
            try await settle(peers)

            let joinBytes = pulledBytes([joiner])
            let leaveBytes = pulledBytes(peers) - pulledBefore
            #expect(joinBytes < minimum * 11 / 10)
            #expect(leaveBytes < minimum * 11 / 10)
        }
    }
}
