import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Tests the presets of `CacheOptions`, and the options of caches for which the application names none.
@Suite(.simulated, .timeLimit(.minutes(1))) struct PresetTests {
    private static let presets: [CacheOptions] = [.reloadable(ttl: .hours(1)), .cacheOnly(), .sessions(ttl: .hours(1)), .strict]

    @Test func presetsHaveTheDocumentedOptions() {
        #expect(Self.presets.map(\.copies) == [2, 3, 3, 3])
        #expect(Self.presets.map(\.ackedBy) == [1, 2, 2, 2])
        #expect(Self.presets.map(\.ttl) == [.hours(1), nil, .hours(1), nil])
        #expect(Self.presets.map(\.usesReadLeases) == [false, true, true, false])
        #expect(Self.presets.map(\.keysAreSecret) == [false, false, true, false])
        #expect(CacheOptions.strict.quorumSizes == QuorumSizes(copies: 3, readFrom: 2, ackedBy: 2))
        #expect(CacheOptions.strict(copies: 5, readFrom: 2, ackedBy: 4).quorumSizes == QuorumSizes(copies: 5, readFrom: 2, ackedBy: 4))
    }

    @Test(arguments: presets) func assigningAnOptionItsOwnValueChangesNothing(preset: CacheOptions) {
        var options = preset
        options.nearFor = preset.nearFor
        options.sourceLag = preset.sourceLag
        options.dependsOn = preset.dependsOn
        options.copies = preset.copies
        #expect(options == preset)
        #expect(options.usesReadLeases == preset.usesReadLeases)
    }

    @Test(arguments: 1...7) func numberOfCopiesDoesNotChangeTheKind(copies: Int) {
        #expect(CacheOptions.reloadable().with(copies: copies).kind == .reloadable)
        #expect(CacheOptions.cacheOnly().with(copies: copies).kind == .cacheOnly)
    }

    @Test func sessionsWithTwoCopiesSurviveACrash() async throws {
        @Sendable func sessions(_ peer: CachePeer) -> SessionStore {
            SessionStore(peer, options: .sessions(ttl: .hours(1)).with(copies: 2))
        }
        try await withTestCluster(3, prepare: { _ = sessions($0) }) { cluster in
            var ids: [String] = []
            for user in 0..<30 {
                ids.append(try await sessions(cluster.peers[0]).logIn(user, user: "\(user)"))
            }
            try await cluster.kill(cluster.peers[0])
            for (user, id) in ids.enumerated() {
                #expect(try await sessions(cluster.peers[0]).get(id, as: Int.self) == user)
            }
        }
    }

    @Test func cacheWithALoaderIsReloadableForFiveMinutes() async throws {
        try await withTestCluster(2) { cluster in
            let row = Lock("old")
            let rows = cluster.peers[0].cache("rows", key: Int.self, value: String.self) { _ in row.withLock { $0 } }
            try await rows.expect(1, "old")
            row.withLock { $0 = "new" }
            try await ClusterClock.sleep(for: .seconds(295))
            try await rows.expect(1, "old")
            try await ClusterClock.sleep(for: .seconds(10))
            try await rows.expect(1, "new")
        }
    }

    @Test func cacheWithoutALoaderMustNameItsPreset() async throws {
        let peer = try CachePeer(configuration: testConfiguration())
        let carts = peer.cache("carts", key: Int.self, value: String.self)
        let error = try await expectError(.invalidConfiguration) { try await carts.set(1, "a") }
        #expect(error?.message.contains("must name its kind") == true)
        try await expectError(.invalidConfiguration) { try await peer.run() }
    }

    @Test func storesHaveTheDocumentedKinds() throws {
        let peer = try CachePeer(configuration: testConfiguration())
        _ = CodableStore(peer)
        _ = ByteCache(peer, "redis-0")
        #expect(SessionStore(peer).ttl == .hours(12))
        let kinds = ["values", "redis-0", "sessions"].map { peer.engine.caches[$0]?.descriptor.kind }
        #expect(kinds == [.reloadable, .bestEffort, .cacheOnly])
        #expect(peer.engine.caches.firstError == nil)
    }

    @Test(arguments: [CacheOptions.cacheOnly(), .sessions(ttl: .seconds(3_600))])
    func updatesSurviveACrash(options: CacheOptions) async throws {
        @Sendable func counters(_ peer: CachePeer) -> Cache<Int, Int> {
            peer.cache("c", key: Int.self, value: Int.self, options: options)
        }
        try await withTestCluster(3, prepare: { _ = counters($0) }) { cluster in
            for key in 0..<30 {
                try await counters(cluster.peers[0]).update(key) { $0 = key }
            }
            try await cluster.kill(cluster.peers[0])
            for key in 0..<30 {
                try await counters(cluster.peers[0]).expect(key, key)
            }
        }
    }

    @Test func strictPresetSelectsAStrictCache() async throws {
        @Sendable func carts(_ peer: CachePeer) -> Cache<Int, Int> {
            peer.cache("c", key: Int.self, value: Int.self, options: .strict)
        }
        try await withTestCluster(3, configure: { $0.minimumPeers = 2 }, prepare: { _ = carts($0) }) { cluster in
            try await carts(cluster.peers[0]).set(1, 2)
            try await carts(cluster.peers[1]).expect(1, 2)
            try await expectError(.invalidConfiguration) { try await carts(cluster.peers[0]).update(1) { $0 = 3 } }
        }
    }
}
