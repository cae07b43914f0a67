@testable import PeerCache
@testable import PeerCacheEngine
import PeerCacheTesting
import Testing
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests `setMany` and `removeMany`.
@Suite(.simulated, .timeLimit(.minutes(3))) struct WriteManyTests {
    private static let keys = Array(0..<3_000)

    @Test(arguments: [1, 2]) func batchWritesAreVisibleOnAllPeers(copies: Int) async throws {
        try await withTestCluster(3) { cluster in
            let options = CacheOptions.reloadable(ttl: .seconds(600)).with(copies: copies)
            let caches = cluster.peers.map { $0.cache("c", key: Int.self, value: String.self, options: options) }
            try await cluster.settle()
            let requests = cluster.peers[0].cluster.counters.value(.peerRequests)
            try await caches[0].setMany(Dictionary(uniqueKeysWithValues: Self.keys.map { ($0, "v\($0)") }))
            // With `copies: 1`, the batch needs only a few requests per owner. With more copies, this peer also sends requests to replicate
            // its own keys, so the test does not check the count.
            if copies == 1 {
                #expect(cluster.peers[0].cluster.counters.value(.peerRequests) - requests < 20)
            }
            for cache in caches {
                let found = try await cache.getMany(Self.keys)
                #expect(found.count == Self.keys.count)
                #expect(found.allSatisfy { $0.value == "v\($0.key)" })
            }
            cluster.clock.advance(by: .seconds(601))
            #expect(try await caches[1].getMany(Self.keys).isEmpty)
            try await caches[0].setMany([1: "a", 2: "b", 3: "c"], ttl: .seconds(60))
            for cache in caches {
                let count = try await cache.getMany([1, 2, 3]).count
                #expect(count == 3)
            }
            try await caches[1].removeMany([1, 2, 3, 4])
            for cache in caches {
                try await eventually("the keys are removed") { try await cache.getMany([1, 2, 3]).isEmpty }
            }
        }
    }

    /// The batch is several times larger than the send queue of a connection.
    @Test func largeBatchDropsNoReplicatedWrites() async throws {
        try await withTestCluster(
            2,
            configure: {
                $0.memory = .megabytes(32)
                $0.limits.valueBytesMax = 100_000
            }
        ) { cluster in
            let caches = cluster.peers.map { $0.cache("c", key: Int.self, value: [UInt8].self, options: .reloadable()) }
            try await cluster.settle()
            let value = [UInt8](repeating: 1, count: 10_000)
            let errors = cluster.peers[0].cluster.counters.value(.peerErrors)
            // While the peer is paused, the values queue up in the connection.
            try await cluster.pause(cluster.peers[1])
            async let written: Void = caches[0].setMany(Dictionary(uniqueKeysWithValues: (0..<1_600).map { ($0, value) }))
            try await eventually("a request to the paused peer fails") { cluster.peers[0].cluster.counters.value(.peerErrors) > errors }
            try await cluster.resume(cluster.peers[1])
            try await written
            #expect(cluster.peers.map { $0.cluster.counters.value(.copiesDropped) } == [0, 0])
            #expect(try await caches[1].getMany(0..<1_600).count == 1_600)
        }
    }

    /// Strict caches have no batch write, so each key is written individually.
    @Test func strictCachesWriteOneByOne() async throws {
        try await withTestCluster(3, configure: { $0.minimumPeers = 2 }) { cluster in
            let options = CacheOptions.strict
            let caches = cluster.peers.map { $0.cache("c", key: Int.self, value: Int.self, options: options) }
            try await cluster.settle()
            try await caches[0].setMany([1: 1, 2: 2, 3: 3])
            for key in 1...3 {
                let value = try await caches[2].get(key)
                #expect(value == key)
            }
            try await caches[0].removeMany(1...3)
            for key in 1...3 {
                let value = try await caches[2].get(key)
                #expect(value == nil)
            }
        }
    }

    /// As with `set`, a rejected write removes the key's previous value, because readers would otherwise treat that value as current.
    @Test func oversizedValueIsRejectedAndRemovesPreviousValue() async throws {
        try await withTestCluster(1, configure: { $0.memory = .megabytes(8) }) { cluster in
            let cache = cluster.peers[0].cache("c", key: Int.self, value: [UInt8].self, options: .reloadable())
            try await cache.set(2, [1])
            await #expect(throws: PeerCacheError.self) { try await cache.setMany([1: [1], 2: Array(repeating: 0, count: 4_000_000)]) }
            let stored = try await cache.get(2)
            #expect(stored == nil)
        }
    }
}
