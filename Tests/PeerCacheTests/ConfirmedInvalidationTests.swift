import PeerCacheEngine
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheTestSupport

@Suite(.simulated, .timeLimit(.minutes(2))) struct ConfirmedInvalidationTests {
    enum Scope: CaseIterable {
        case key
        case tag
        case all

        func invalidate(_ key: Int, in cache: Cache<Int, String>) async throws {
            switch self {
            case .key:
                try await cache.invalidateConfirmed(key)
            case .tag:
                try await cache.invalidateConfirmed(tagged: "row:\(key)")
            case .all:
                try await cache.invalidateAllConfirmed()
            }
        }
    }

    private static let plain = CacheOptions.reloadable().with(nearFor: .zero)
    private let rows = Rows()

    private func products(_ peer: CachePeer, name: String = "products", options: CacheOptions = plain) -> Cache<Int, String> {
        peer.cache(name, key: Int.self, value: String.self, codec: .json, options: options) { [rows] id, _ in
            let row = rows.query(id) ?? "old"
            try await ClusterClock.sleep(for: .milliseconds(50))
            return Loaded(row, tags: ["row:\(id)"])
        }
    }

    private func pages(_ peer: CachePeer, inputOptions: CacheOptions = plain) -> Cache<Int, String> {
        let products = products(peer, options: inputOptions)
        return peer.cache("pages", key: Int.self, value: String.self, options: .reloadable().with(dependsOn: [products])) {
            try await products.get($0)
        }
    }

    private func withPeers(prepare: @escaping @Sendable (CachePeer) -> Void, _ body: (TestCluster) async throws -> Void) async throws {
        let configure: @Sendable (inout CachePeerConfiguration) -> Void = { configuration in
            configuration = testConfiguration()
            configuration.failureDetection = .standard
            configuration.minimumPeers = 2
        }
        try await withTestCluster(3, configure: configure, prepare: prepare, body)
    }

    /// Returns a key that is stored on these peers in each cache. The first peer owns it.
    private func key(on peers: [CachePeer], in caches: [Cache<Int, String>]) throws -> Int {
        let found = (0..<10_000).first { key in
            caches.allSatisfy { cache in
                let hash = cache.untyped.descriptor.hash(key.keyBytes)
                return Array(peers[0].cluster.routing.replicas(hash, copies: 2)) == peers.map(\.cluster.me)
            }
        }
        return try #require(found)
    }

    @Test(
        arguments: Scope.allCases,
        [plain, .strict, CacheOptions.reloadable().with(copies: 1, nearFor: .zero), .cacheOnly().with(nearFor: .zero)]
    )
    func noPeerReturnsAnOldOrDerivedValue(scope: Scope, options: CacheOptions) async throws {
        try await withPeers(prepare: { _ = pages($0, inputOptions: options) }) { cluster in
            for (round, caller) in cluster.peers.enumerated() {
                rows.set(1, "\(round)")
                try await scope.invalidate(1, in: products(caller, options: options))
                for peer in cluster.peers {
                    try await pages(peer, inputOptions: options).expect(1, "\(round)")
                    try await products(peer, options: options).expect(1, "\(round)")
                }
            }
        }
    }

    @Test(arguments: Scope.allCases) func runningLoadCannotStoreTheOldValue(scope: Scope) async throws {
        try await withPeers(prepare: { _ = pages($0) }) { cluster in
            let reader = pages(cluster.peers[1])
            async let early = reader.get(1)
            try await eventually("the load has read the row") { rows.queries == 1 }
            rows.set(1, "new")
            try await scope.invalidate(1, in: products(cluster.peers[0]))
            try await reader.expect(1, "new")
            _ = try await early
            try await reader.expect(1, "new")
        }
    }

    @Test(arguments: Scope.allCases) func throwsIfAReplicaIsSick(scope: Scope) async throws {
        try await withPeers(prepare: { _ = products($0) }) { cluster in
            let peers = cluster.peers
            let cache = products(peers[0])
            let key = try key(on: [peers[1], peers[2]], in: [cache])
            try await cache.expect(key, "old")
            try await cluster.pause(peers[2])
            rows.set(key, "new")
            let startedAt = ClusterClock.monotonicNow
            try await expectError(.indeterminate) { try await scope.invalidate(key, in: cache) }
            #expect(ClusterClock.monotonicNow - startedAt < .seconds(1))
            try await products(peers[1]).expect(key, "new")
        }
    }

    @Test func healthyReplicasDropTheKeyOfASickOwner() async throws {
        try await withPeers(prepare: { _ = products($0) }) { cluster in
            let peers = cluster.peers
            let cache = products(peers[0])
            let key = try key(on: [peers[2], peers[1]], in: [cache])
            try await cache.expect(key, "old")
            try await ClusterClock.sleep(for: .milliseconds(200))
            try await cluster.pause(peers[2])
            rows.set(key, "new")
            try await products(peers[1]).expect(key, "old")
            await #expect(throws: PeerCacheError.self) { try await cache.invalidateConfirmed(key) }
            try await products(peers[1]).expect(key, "new")
        }
    }

    /// A change feed's sweep calls the invalidator in this way, which waits for slow peers.
    @Test func keysShareOneDeadlineAndStillReachHealthyOwners() async throws {
        let options = CacheOptions.reloadable().with(copies: 1, nearFor: .zero)
        try await withPeers(prepare: { _ = products($0, options: options) }) { cluster in
            let peers = cluster.peers
            let cache = products(peers[0], options: options).untyped
            let keys = Set((0..<1_000).map(\.keyBytes))
            let unreachable = keys.filter { peers[2].cluster.routing.isOwned(cache.descriptor.hash($0)) }
            try peers[0].setLink(to: peers[2], isBlocked: true)
            let startedAt = ClusterClock.monotonicNow
            let failures = try await cache.invalidator.invalidateConfirmed(keys: keys)
            #expect(ClusterClock.monotonicNow - startedAt < .seconds(3))
            #expect(Set(failures.keys) == unreachable)
        }
    }

    @Test func throwsIfADerivedValueMayRemain() async throws {
        try await withPeers(prepare: { _ = pages($0) }) { cluster in
            let peers = cluster.peers
            let cache = products(peers[0])
            let key = try key(on: [peers[1], peers[0]], in: [cache, pages(peers[0])])
            try await pages(peers[1]).expect(key, "old")
            try await cluster.pause(peers[2])
            rows.set(key, "new")
            try await expectError(.indeterminate) { try await cache.invalidateConfirmed(key) }
            try await pages(peers[1]).expect(key, "new")
        }
    }

    @Test(arguments: Scope.allCases) func throwsInAMinority(scope: Scope) async throws {
        try await withPeers(prepare: { _ = products($0) }) { cluster in
            let cache = products(cluster.peers[0])
            for other in cluster.peers.dropFirst() {
                try cluster.peers[0].setLink(to: other, isBlocked: true)
            }
            // This covers the time before and after the minority declares the others dead.
            for key in 0..<25 {
                await #expect(throws: PeerCacheError.self) { try await scope.invalidate(key, in: cache) }
                try await ClusterClock.sleep(for: .seconds(1))
            }
        }
    }

    @Test(arguments: Scope.allCases) func peerThatWasDeclaredDeadBringsNoOldValueBack(scope: Scope) async throws {
        try await withPeers(prepare: { _ = pages($0) }) { cluster in
            let peers = cluster.peers
            let cache = products(peers[0])
            let key = try key(on: [peers[2], peers[1]], in: [cache, pages(peers[0])])
            try await pages(peers[2]).expect(key, "old")
            try await cluster.pause(peers[2])
            rows.set(key, "new")
            try await ClusterClock.sleep(for: .seconds(20))
            try await scope.invalidate(key, in: cache)
            try await cluster.resume(peers[2])
            for peer in peers.reversed() {
                try await pages(peer).expect(key, "new")
            }
        }
    }

    @Test(arguments: Scope.allCases) func reachesALinkedCacheThatOnlyOnePeerHasRegistered(scope: Scope) async throws {
        try await withPeers(prepare: { _ = products($0) }) { cluster in
            var options = Self.plain
            options.replaces = "products"
            let renamed = products(cluster.peers[1], name: "products.v2", options: options)
            try await ClusterClock.sleep(for: .seconds(1))
            for key in 0..<10 {
                try await renamed.expect(key, "old")
                rows.set(key, "new")
                try await scope.invalidate(key, in: products(cluster.peers[0]))
                try await renamed.expect(key, "new")
            }
        }
    }

    @Test(arguments: Scope.allCases, [nil, false]) func observerConfirmsOnlyWhatBypassesTheTier(scope: Scope, tier: Bool?) async throws {
        var options = Self.plain
        options.tier = tier
        try await withPeers(prepare: { _ = pages($0) }) { cluster in
            let seeds = cluster.peers.compactMap(\.address).map { "\($0)" }
            let observer = try CachePeer(configuration: testConfiguration(seeds: seeds) { $0.role = .observer })
            try await withGracefulShutdown(observer) {
                let cache = products(observer, options: options)
                try await ClusterClock.sleep(for: .seconds(1))
                try await pages(cluster.peers[0]).expect(1, "old")
                rows.set(1, "new")
                if tier == false || scope == .tag {
                    try await scope.invalidate(1, in: cache)
                } else {
                    try await expectError(.invalidConfiguration) { try await scope.invalidate(1, in: cache) }
                }
                try await pages(cluster.peers[0]).expect(1, "new")
            }
        }
    }

    @Test func removesManyKeysWithSourceVersions() async throws {
        let codec = ValueCodec<Int>.json.versioned { UInt64($0) }
        let make = { @Sendable (peer: CachePeer) in peer.cache("v", key: Int.self, value: Int.self, codec: codec, options: Self.plain) }
        try await withPeers(prepare: { _ = make($0) }) { cluster in
            let cache = make(cluster.peers[0])
            for key in 0..<300 {
                try await cache.set(key, 7)
            }
            try await cache.invalidateConfirmed(0..<300)
            try await cluster.kill(cluster.peers[1])
            try await cluster.settle()
            #expect(try await cache.getMany(Array(0..<300)).isEmpty)
        }
    }

    @Test(arguments: Scope.allCases) func throwsAfterThePeerHasStopped(scope: Scope) async throws {
        try await withPeers(prepare: { _ = products($0) }) { cluster in
            let cache = products(cluster.peers[0])
            try await cluster.stop(cluster.peers[0])
            await #expect(throws: PeerCacheError.self) { try await scope.invalidate(1, in: cache) }
        }
    }
}
