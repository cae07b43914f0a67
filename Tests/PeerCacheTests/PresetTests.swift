import PeerCache
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCacheTestSupport

/// Tests the presets of `CacheOptions`, and the notice for options that select a strict cache by accident.
@Suite(.simulated, .timeLimit(.minutes(1))) struct PresetTests {
    @Test func presetsHaveTheDocumentedOptions() {
        let hour = Duration.seconds(3_600)
        var options = CacheOptions(ttl: hour, copies: 3, ackedBy: 2, nearFor: .zero, throwsIfUnreachable: true)
        #expect(CacheOptions.cacheOnly(ttl: hour) == options)
        #expect(CacheOptions.cacheOnly().ttl == nil)
        options.keysAreSecret = true
        #expect(CacheOptions.sessions(ttl: hour) == options)
        #expect(CacheOptions.strict == CacheOptions(copies: 3, readFrom: 2, ackedBy: 2))
        #expect(CacheOptions.strict(ttl: hour).ttl == hour)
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

    @Test(arguments: [
        (CacheOptions(copies: 2, ackedBy: 2), 1), (.init(copies: 3, ackedBy: 3), 1), (.init(), 0), (.init(copies: 1), 0), (.strict, 0),
        (.cacheOnly(), 0),
    ])
    func implicitlyStrictCacheIsLoggedOnce(options: CacheOptions, count: Int) throws {
        let log = RecordedLog()
        let peer = try CachePeer(
            configuration: testConfiguration {
                $0.logger = log.logger
                $0.minimumPeers = 2
                $0.strictResetAfter = .seconds(60)
            }
        )
        for _ in 0..<2 {
            _ = peer.cache("carts", key: Int.self, value: Int.self, options: options)
        }
        #expect(log.lines.count { $0.hasPrefix("notice Cache is strict") && $0.contains("carts") } == count)
    }
}
