import PeerCacheCore
import PeerCacheProtocol
import PeerCacheStore
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests listing the keys of a cache with `keys(from:)`.
@Suite(.simulated, .timeLimit(.minutes(2))) struct KeysTests {
    /// Returns the keys of all pages, and checks that the cursor advances.
    private func all<Key>(_ cache: Cache<Key, String>) async throws -> [Key] {
        var keys: [Key] = []
        var cursor: Int? = 0
        while let from = cursor {
            let page = try await cache.keys(from: from)
            keys += page.keys
            if let next = page.next {
                #expect(next > from)
            }
            cursor = page.next
        }
        return keys
    }

    @Test func everyPeerListsAllStoredKeys() async throws {
        try await withCluster(of: 3) { peers in
            let caches = peers.map { $0.cache("c", key: Int.self, value: String.self, options: .reloadable()) }
            let other = peers.map { $0.cache("other", key: Int.self, value: String.self, options: .reloadable()) }[0]
            #expect(try await all(caches[0]).isEmpty)
            for key in 0..<1_200 {
                try await caches[key % 3].set(key, "v", ttl: key % 3 == 0 ? .zero : nil)
            }
            for key in 0..<100 {
                try await other.set(-key, "other")
            }
            for key in stride(from: 1, to: 1_200, by: 3) {
                try await caches[0].remove(key)
            }
            for cache in caches {
                #expect(try await all(cache).sorted() == Array(stride(from: 2, to: 1_200, by: 3)))
            }
            let first = try await caches[0].keys()
            let long = (0..<600).map { "\($0) " + String(repeating: "long", count: 120) }
            let texts = peers.map { $0.cache("long", key: String.self, value: String.self, options: .reloadable()) }
            for key in long {
                try await texts[0].set(key, "v")
            }
            #expect(try await texts[1].keys().next != nil, "the keys need more than one page")
            #expect(try await all(texts[2]).sorted() == long.sorted())
            #expect(try await caches[0].keys(from: .max).next == nil)
            #expect(try await caches[0].keys(from: .min).keys.sorted() == first.keys.sorted())
            // Listing a cache that the other peers have not registered succeeds and finds no keys.
            let localOnly = peers[1].cache("alone", key: Int.self, value: String.self, options: .reloadable())
            #expect(try await all(localOnly).isEmpty)
        }
    }

    @Test func cachedAbsenceIsNotListed() async throws {
        try await withCluster(of: 1) { peers in
            let options = CacheOptions.reloadable().with(absentFor: .seconds(60))
            let cache = peers[0].cache("c", key: Int.self, value: String.self, options: options) { $0 == 1 ? "v" : nil }
            let values = [try await cache.get(1), try await cache.get(2)]
            let keys = try await all(cache)
            #expect(values == ["v", nil])
            #expect(keys == [1])
        }
    }

    @Test func strictCacheListsKeysThatAQuorumStores() async throws {
        try await withCluster(of: 4, configure: { $0.minimumPeers = 3 }) { peers in
            let caches = peers.map { $0.cache("c", key: Int.self, value: String.self, options: .strict) }
            try await eventually("all peers are voting") { peers.allSatisfy { $0.readiness.isReady } }
            for key in 0..<300 {
                try await caches[key % 4].set(key, "v")
            }
            for key in 0..<100 {
                try await caches[key % 4].remove(key)
            }
            // Each key has three voters. One voter misses the removal of key 299, and one voter misses the write of key 300.
            let untyped = caches[0].untyped
            let stamp = untyped.cluster.makeStamp(above: .zero)
            func voters(of key: Int) -> [UntypedCache] {
                let voters = untyped.cluster.table.routing.replicas(untyped.descriptor.hash(key.keyBytes), copies: 3)
                return voters.compactMap { voter in caches.first { $0.untyped.cluster.me == voter }?.untyped }
            }
            for voter in voters(of: 299).prefix(2) {
                voter.descriptor.key(299.keyBytes).withView {
                    #expect(voter.entries.apply(.tombstone(version: nil), to: $0, stamp: stamp) == .stored)
                }
            }
            let value = Array("v".utf8)
            for voter in voters(of: 300).suffix(2) {
                voter.descriptor.key(300.keyBytes).withView { key in
                    value.withUnsafeBytes {
                        #expect(voter.entries.apply(.value($0, ttl: nil, .explicit), to: key, stamp: stamp) == .stored)
                    }
                }
            }
            for cache in caches {
                #expect(try await all(cache).sorted() == Array(100..<299) + [300])
            }
        }
    }

    /// If a key stays in the cache from the start of a listing to its end, the listing must include that key at least once.
    @Test func listingMissesNoKeyWhilePeersJoinAndLeave() async throws {
        try await withCluster(of: 2) { peers in
            let caches = peers.map { $0.cache("c", key: Int.self, value: String.self, options: .reloadable()) }
            for key in 0..<5_000 {
                try await caches[0].set(key, "v")
            }
            let isDone = Lock(false)
            let listing = Task {
                var lists = 0
                while !isDone.withLock({ $0 }) {
                    let keys = Set(try await all(caches[lists % 2]))
                    #expect(keys.count == 5_000, "list \(lists)")
                    lists += 1
                    try await ClusterClock.sleep(for: .milliseconds(50))
                }
                return lists
            }
            for _ in 0..<2 {
                let third = try CachePeer(configuration: testConfiguration(seeds: [try #require(peers[0].address)]))
                let cache = third.cache("c", key: Int.self, value: String.self, options: .reloadable())
                try await withGracefulShutdown(third) {
                    try await eventually("three members", seconds: 50) { third.readiness.isReady && third.snapshot().memberCount == 3 }
                    #expect(try await all(cache).count >= 5_000)
                }
                try await eventually("two members", seconds: 50) {
                    peers.allSatisfy { $0.readiness.isReady && $0.snapshot().memberCount == 2 }
                }
            }
            isDone.withLock { $0 = true }
            #expect(try await listing.value > 2)
        }
    }

    @Test func listingThrowsIfAPeerIsIncompatibleOrUnreachable() async throws {
        try await withCluster(of: 1, configure: { $0.requestTimeout = .milliseconds(300) }) { peers in
            let cache = peers[0].cache("c", key: Int.self, value: String.self, options: .reloadable())
            try await ScriptedPeer.join(peers[0], weight: 1, script: { _ in .unsupported }) { _, _ in
                try await expectError(.incompatibleCache) { _ = try await cache.keys() }
            }
            try await eventually("the scripted peer has left") { peers[0].snapshot().memberCount == 1 }
            try await ScriptedPeer.join(peers[0], weight: 1) { _, _ in
                try await expectError(.peerUnreachable) { _ = try await cache.keys() }
            }
        }
    }
}
