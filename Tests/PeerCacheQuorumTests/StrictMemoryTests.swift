import PeerCacheCore
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Tests that full voters refuse the new keys of a strict cache without a loader, and keep the values that they have.
@Suite(.simulated, .timeLimit(.minutes(3))) struct StrictMemoryTests {
    private static let padding = String(repeating: "x", count: 10_000)
    /// This many padded values take more than all the stores have room for.
    private static let floodCount = 600

    private static func grants(_ peer: CachePeer) -> Cache<Int, String> {
        peer.cache("grants", key: Int.self, value: String.self, options: .strict)
    }

    private static func rows(_ peer: CachePeer) -> Cache<Int, String> {
        peer.cache("rows", key: Int.self, value: String.self, options: .strict) { _ in padding }
    }

    private func withVoters(_ count: Int, _ body: @escaping (TestCluster) async throws -> Void) async throws {
        try await withTestCluster(
            count,
            configure: {
                $0.memory = .megabytes(4)
                $0.minimumPeers = count / 2 + 1
            },
            prepare: { peer in
                _ = Self.grants(peer)
                _ = Self.rows(peer)
            },
            body
        )
    }

    /// Writes more than fits, and returns the keys whose writes have succeeded.
    private func flood(_ cache: Cache<Int, String>) async throws -> [Int] {
        var storedKeys: [Int] = []
        for key in 0..<Self.floodCount {
            do {
                try await cache.set(key, Self.padding)
                storedKeys.append(key)
            } catch let error as PeerCacheError {
                try #require(error.code == .storeFull, "\(error)")
                try #require(error.message.contains("`memory`"), "\(error)")
            }
        }
        try #require((1..<Self.floodCount).contains(storedKeys.count))
        return storedKeys
    }

    private func storedKeys(of cache: Cache<Int, String>) async throws -> [Int] {
        var keys: [Int] = []
        for key in 0..<Self.floodCount where try await cache.get(key) != nil {
            keys.append(key)
        }
        return keys
    }

    /// With four peers, the caller is not a voter of every key.
    @Test(arguments: [3, 4]) func floodIsRefusedAndLosesNoValue(peerCount: Int) async throws {
        try await withVoters(peerCount) { cluster in
            let acknowledged = try await flood(Self.grants(cluster.peers[0]))
            let rows = Self.rows(cluster.peers[0])
            for key in 0..<Self.floodCount {
                #expect(try await rows.get(key) == Self.padding)
            }
            #expect(try await storedKeys(of: Self.grants(cluster.peers[1])) == acknowledged)
        }
    }

    @Test func fullCacheOverwritesAndRemovesItsKeys() async throws {
        try await withVoters(3) { cluster in
            let grants = Self.grants(cluster.peers[0])
            let acknowledged = try await flood(grants)

            let renewed = String(repeating: "y", count: Self.padding.count)
            for key in acknowledged {
                try await grants.set(key, renewed)
            }
            #expect(try await grants.get(acknowledged[0]) == renewed)

            for key in acknowledged.prefix(10) {
                try await grants.remove(key)
            }
            try await grants.set(Self.floodCount, Self.padding)
        }
    }

    @Test func refusedLargerValueLeavesThePreviousOne() async throws {
        try await withVoters(3) { cluster in
            let grants = Self.grants(cluster.peers[0])
            let acknowledged = try await flood(grants)

            let larger = Self.padding + Self.padding
            var refusedKeys: [Int] = []
            for key in acknowledged {
                do {
                    try await grants.set(key, larger)
                } catch let error as PeerCacheError where error.code == .storeFull {
                    refusedKeys.append(key)
                }
            }
            #expect(!refusedKeys.isEmpty)
            for key in refusedKeys {
                #expect(try await grants.get(key) == Self.padding)
            }
        }
    }

    @Test func cacheWithALoaderEvictsInsteadOfRefusing() async throws {
        try await withVoters(3) { cluster in
            let rows = Self.rows(cluster.peers[0])
            for key in 0..<Self.floodCount {
                try await rows.set(key, Self.padding)
            }
            #expect(cluster.peers[0].engine.store.evictions(of: rows.untyped.index) > 0)
        }
    }
}
