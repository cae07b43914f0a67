import PeerCache
import Testing
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

@Suite(.simulated, .timeLimit(.minutes(2))) struct ClusterTests {
    private func caches(_ peers: [CachePeer], _ rows: Rows, _ options: CacheOptions = .reloadable()) -> [Cache<Int, String>] {
        peers.map { $0.cache("rows", key: Int.self, value: String.self, options: options) { rows.query($0) } }
    }

    @Test func valueLoadedOnceIsReadableOnEveryPeer() async throws {
        let rows = Rows()
        for id in 0..<300 {
            rows.set(id, "row \(id)")
        }
        try await withCluster(of: 3) { peers in
            let caches = caches(peers, rows)
            for id in 0..<300 {
                for cache in caches {
                    try await cache.expect(id, "row \(id)")
                }
            }
            #expect(rows.queries == 300)
            try await caches[0].expect(999, nil)
        }
    }

    @Test func writeIsVisibleToTheNextReadOnEveryPeer() async throws {
        let rows = Rows()
        try await withCluster(of: 3) { peers in
            // The near cache is disabled, so the next read must return the written value.
            let caches = caches(peers, rows, .reloadable().with(nearFor: .zero))
            for id in 0..<100 {
                rows.set(id, "old")
                for cache in caches {
                    try await cache.expect(id, "old")
                }
                try await caches[id % 3].set(id, "new \(id)")
                for cache in caches {
                    try await cache.expect(id, "new \(id)")
                }
                rows.set(id, nil)
                try await caches[(id + 1) % 3].remove(id)
                for cache in caches {
                    try await cache.expect(id, nil)
                }
            }
        }
    }

    @Test func writeInvalidatesRemoteNearCaches() async throws {
        try await withCluster(of: 3) { peers in
            // Near-cache entries live for an hour, so only an invalidation can make the other peers see the new value.
            let options = CacheOptions.reloadable().with(nearFor: .seconds(3600))
            let caches = peers.map { $0.cache("near", key: Int.self, value: String.self, options: options) }
            for id in 0..<50 {
                try await caches[0].set(id, "old")
                for cache in caches {
                    try await cache.expect(id, "old")
                }
                try await caches[1].set(id, "new")
                try await caches[1].expect(id, "new")
                for cache in caches {
                    try await eventually("key \(id)") { try await cache.get(id) == "new" }
                }
            }
        }
    }

    @Test func removeAllClearsOnlyThatCacheOnAllPeers() async throws {
        try await withCluster(of: 3) { peers in
            let caches = peers.map { $0.cache("a", key: Int.self, value: String.self, options: .reloadable()) }
            let others = peers.map { $0.cache("b", key: Int.self, value: String.self, options: .reloadable()) }
            for id in 0..<200 {
                try await caches[id % 3].set(id, "a")
                try await others[id % 3].set(id, "b")
            }
            try await caches[1].removeAll()
            for id in 0..<200 {
                for cache in caches {
                    try await cache.expect(id, nil)
                }
                try await others[0].expect(id, "b")
            }
            try await caches[0].set(1, "again")
            try await caches[2].expect(1, "again")
        }
    }

    @Test func getManyQueriesEachOwnerAndLoadsMisses() async throws {
        let rows = Rows()
        for id in 0..<2000 where id % 10 != 0 {
            rows.set(id, "row \(id)")
        }
        try await withCluster(of: 3) { peers in
            let caches = caches(peers, rows)
            for cache in caches {
                let found = try await cache.getMany(0..<2000)
                #expect(found.count == 1800)
                #expect(found[1] == "row 1")
                #expect(found[10] == nil)
            }
        }
    }

    @Test func largeValuesAreSentInChunks() async throws {
        try await withCluster(of: 2, configure: { $0.memory = .megabytes(128) }) { peers in
            let options = CacheOptions.reloadable().with(nearFor: .zero)
            let caches = peers.map { $0.cache("large", key: Int.self, value: [UInt8].self, options: options) }
            for (id, count) in [0, 1, 256 * 1024, 256 * 1024 + 1, 1_000_000, 8 << 20].enumerated() {
                let value = (0..<count).map { UInt8(truncatingIfNeeded: $0 &* 31 &+ $0 >> 8) }
                try await caches[0].set(id, value)
                for cache in caches {
                    try await cache.expect(id, value)
                }
                let many = try await caches[1].getMany([id])
                #expect(many[id] == value)
            }
            try await expectError(.valueTooLarge) { try await caches[0].set(9, [UInt8](repeating: 0, count: (8 << 20) + 1)) }
        }
    }

    /// Even a peer with little memory must be able to buffer the requests of a few dozen concurrent callers. An eighth of its memory would
    /// not be enough for those buffers.
    @Test func minimumMemoryHandlesOrdinaryTraffic() async throws {
        try await withCluster(
            of: 2,
            configure: {
                $0.memory = .megabytes(2)
                $0.requestTimeout = .seconds(30)
            }
        ) { peers in
            let caches = peers.map { $0.cache("c", key: Int.self, value: [UInt8].self, options: .reloadable()) }
            let value = [UInt8](repeating: 1, count: 10_000)
            for _ in 0..<20 {
                try await withThrowingTaskGroup(of: Void.self) { group in
                    for id in 0..<50 {
                        group.addTask { try await caches[0].set(id, value) }
                    }
                    try await group.waitForAll()
                }
            }
        }
    }
}
