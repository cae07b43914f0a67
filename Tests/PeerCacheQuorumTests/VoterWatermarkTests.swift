import PeerCacheCore
import PeerCacheStore
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// A voter's watermark for a strict cache must cover every write of that cache that the voter has dropped, and no other cache's evictions.
@Suite(.simulated, .timeLimit(.minutes(3))) struct VoterWatermarkTests {
    private static let keys = Array(0..<200)
    private static let page = [UInt8](repeating: 1, count: 2_000)

    private static func balances(_ peer: CachePeer) -> Cache<Int, Int> {
        peer.cache("balances", key: Int.self, value: Int.self, options: .strict)
    }

    private static func grants(_ peer: CachePeer) -> Cache<Int, Int> {
        peer.cache("grants", key: Int.self, value: Int.self, options: .strict)
    }

    private static func products(_ peer: CachePeer) -> Cache<Int, [UInt8]> {
        peer.cache("products", key: Int.self, value: [UInt8].self, options: .reloadable().with(nearFor: .zero)) { _ in page }
    }

    /// Starts three voters. None of them has registered `grants`.
    private func withVoters(_ body: @escaping (TestCluster) async throws -> Void) async throws {
        try await withTestCluster(
            3,
            configure: {
                $0.memory = .megabytes(4)
                $0.minimumPeers = 2
            },
            prepare: { peer in
                _ = Self.balances(peer)
                _ = Self.products(peer)
            },
            body
        )
    }

    private func latestGrantStamp(of key: Int, at peer: CachePeer) -> Stamp {
        let cache = Self.grants(peer).untyped.descriptor
        let id = cache.id(cache.hash(key.keyBytes))
        return key.keyBytes.withUnsafeBytes { peer.engine.store.latestKnownStamp(id, $0.bytes) }
    }

    @Test func evictionsOfAnotherCacheCostNoValuesWhenVotersChange() async throws {
        try await withVoters { cluster in
            let balances = Self.balances(cluster.peers[0])
            let laggard = cluster.peers[2]
            for key in Self.keys {
                try await balances.set(key, key)
            }
            for first in stride(from: 0, to: 9_000, by: 100) {
                _ = try await Self.products(laggard).getMany(Array(first..<first + 100))
            }
            #expect(laggard.engine.store.evictions(of: Self.products(laggard).untyped.index) > 4_000)

            // Leave one voter in the state that it would have if it had missed the writes.
            let missed = Self.balances(laggard).untyped.descriptor
            for key in Self.keys {
                laggard.engine.store.release(Slot(hash: missed.hash(key.keyBytes))) { $0 == missed.index }
            }
            let newcomer = try await cluster.join()
            try await cluster.settle()
            try await cluster.stop(newcomer)
            try await cluster.settle()

            #expect(try await balances.getMany(Self.keys).count == Self.keys.count)
        }
    }

    @Test(arguments: [false, true]) func lateRegistrationKeepsTheRemovalsThatAVoterHasSeen(voterIsReplaced: Bool) async throws {
        try await withVoters { cluster in
            let writer = cluster.peers[0]
            let grants = Self.grants(writer)
            try await cluster.settle()
            try await grants.remove(1)
            try await ClusterClock.sleep(for: .milliseconds(100))
            let removal = latestGrantStamp(of: 1, at: writer)
            #expect(removal > .zero)

            var voter = cluster.peers[2]
            if voterIsReplaced {
                let oldVoter = voter
                voter = try await cluster.join()
                try await cluster.settle()
                try await cluster.stop(oldVoter)
                try await cluster.settle()
            }

            #expect(latestGrantStamp(of: 1, at: voter) >= removal)
        }
    }
}
