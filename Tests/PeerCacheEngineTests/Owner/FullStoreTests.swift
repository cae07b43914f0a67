import PeerCacheStore
import PeerCacheTesting
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
import PeerCacheTestTraits

@testable import PeerCacheTestSupport

/// Tests that sessions survive the loss of their owner, even while another cache keeps every peer's store full.
@Suite(.simulated, .timeLimit(.minutes(3))) struct FullStoreTests {
    private static let page = [UInt8](repeating: 1, count: 8_000)
    private static let sessionIDs = Array(0..<200)

    private static func sessions(_ peer: CachePeer) -> Cache<Int, Int> {
        peer.cache("sessions", key: Int.self, value: Int.self, options: .cacheOnly().with(copies: 2, nearFor: .zero))
    }

    private static func products(_ peer: CachePeer) -> Cache<Int, [UInt8]> {
        peer.cache("products", key: Int.self, value: [UInt8].self, options: .reloadable().with(nearFor: .zero)) { _ in page }
    }

    private static func uploads(_ peer: CachePeer) -> Cache<Int, [UInt8]> {
        peer.cache("uploads", key: Int.self, value: [UInt8].self, options: .bestEffort().with(nearFor: .zero))
    }

    /// Calls `round` until the contents of every store have been replaced at least twice, and then kills a peer.
    private func expectSessionsSurvive(round: @escaping (CachePeer, _ keys: Range<Int>) async throws -> Void) async throws {
        try await withTestCluster(
            3,
            configure: {
                $0.memory = .megabytes(8)
                $0.eviction = .lru
            }
        ) { peer in
            _ = (Self.sessions(peer), Self.products(peer), Self.uploads(peer))
        } _: { cluster in
            let caller = cluster.peers[0]
            let sessions = Self.sessions(caller)
            try await sessions.setMany(Dictionary(uniqueKeysWithValues: Self.sessionIDs.map { ($0, $0) }))
            for first in stride(from: 0, to: 4_000, by: 100) {
                for peer in cluster.peers {
                    for cache in peer.engine.caches.all {
                        cache.sourceLoader.tick()
                    }
                }
                try await round(caller, first..<first + 100)
            }
            for peer in cluster.peers {
                #expect(peer.engine.caches.all.reduce(0) { $0 + peer.engine.store.evictions(of: $1.index) } > 1_000)
            }
            try await cluster.kill(cluster.peers[1])
            try await cluster.settle()
            #expect(try await sessions.getMany(Self.sessionIDs).count == Self.sessionIDs.count)
        }
    }

    @Test func idleSessionsOutliveReloadableValues() async throws {
        try await expectSessionsSurvive { peer, keys in _ = try await Self.products(peer).getMany(Array(keys)) }
    }

    @Test func replicasKeepSessionsThatAreInConstantUse() async throws {
        try await expectSessionsSurvive { peer, keys in
            try await Self.uploads(peer).setMany(Dictionary(uniqueKeysWithValues: keys.map { ($0, Self.page) }))
            _ = try await Self.sessions(peer).getMany(Self.sessionIDs)
            // Owners report reads to their replicas ten times a second. Wait for the next report.
            try await ClusterClock.sleep(for: .milliseconds(100))
        }
    }
}
