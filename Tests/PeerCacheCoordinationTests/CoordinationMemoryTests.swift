import PeerCacheEngine
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheCoordination
@testable import PeerCacheTestSupport

@Suite(.simulated, .timeLimit(.minutes(2))) struct CoordinationMemoryTests {
    private static func pages(_ peer: CachePeer) -> Cache<Int, [UInt8]> {
        peer.cache("pages", key: Int.self, value: [UInt8].self, options: .reloadable().with(nearFor: .zero))
    }

    /// Only the first peer uses claims and the limiter, so the others merely host their caches.
    @Test func claimsAndLimitsSurviveFullStoresAndACrash() async throws {
        try await withTestCluster(3, configure: { $0.memory = .megabytes(8) }) { peer in
            _ = Self.pages(peer)
        } _: { cluster in
            let caller = cluster.peers[0]
            let logins = caller.rateLimiter("logins", key: Int.self, limit: 1, per: .hours(24))
            for id in 0..<30 {
                #expect(try await caller.claim("mail \(id)", for: .hours(24)))
                #expect(await logins.take(id).isAllowed)
            }
            let page = [UInt8](repeating: 1, count: 30_000)
            for key in 0..<900 {
                try await Self.pages(caller).set(key, page)
            }
            for peer in cluster.peers {
                #expect(peer.snapshot().evictions > 200)
            }
            try await cluster.kill(cluster.peers[1])
            try await cluster.settle()
            for id in 0..<30 {
                #expect(try await !caller.claim("mail \(id)", for: .hours(24)))
                #expect(await !logins.take(id).isAllowed)
            }
        }
    }

    @Test func cacheOnlyFloodBlocksNeitherClaimsNorLimits() async throws {
        try await withTestCluster(2, configure: { $0.memory = .megabytes(8) }) { cluster in
            let caller = cluster.peers[0]
            let logins = caller.rateLimiter("logins", key: Int.self, limit: 1, per: .hours(24))
            let drafts = caller.cache("drafts", key: Int.self, value: [UInt8].self, options: .cacheOnly())
            try await cluster.settle()
            let draft = [UInt8](repeating: 1, count: 30_000)
            await #expect(throws: PeerCacheError.self) {
                for key in 0..<300 {
                    try await drafts.set(key, draft)
                }
            }
            for id in 0..<30 {
                #expect(try await caller.claim("mail \(id)", for: .hours(24)))
                #expect(try await !caller.claim("mail \(id)", for: .hours(24)))
                #expect(await logins.take(id).isAllowed)
                #expect(await !logins.take(id).isAllowed)
            }
        }
    }
}
