import PeerCacheCore
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Tests what a minority serves once discovery has let it resume.
@Suite(.simulated, .timeLimit(.minutes(2))) struct ResumptionTests {
    private let keys = 0..<20
    private let rows = Rows()

    private func withPeers(_ count: Int, _ body: (TestCluster) async throws -> Void) async throws {
        // The delays differ, so that the members of a minority resume at different times.
        let delay = Lock(Duration.seconds(2))
        let configure: @Sendable (inout CachePeerConfiguration) -> Void = { configuration in
            delay.withLock { $0 += .seconds(1) }
            configuration.resumeDelay = delay.withLock { $0 }
        }
        try await withTestCluster(count, configure: configure, body)
    }

    private func makeCaches(in cluster: TestCluster) async throws -> [Cache<Int, String>] {
        var options = CacheOptions.reloadable().with(copies: 3)
        options.absentFor = .seconds(3_600)
        let rows = rows
        let caches = cluster.peers.map { peer in
            peer.cache("rows", key: Int.self, value: String.self, options: options) { rows.query($0) }
        }
        try await cluster.settle()
        return caches
    }

    private func setRows(to row: String?) {
        for key in keys {
            rows.set(key, row)
        }
    }

    private func expect(_ row: String?, in caches: some Sequence<Cache<Int, String>>) async throws {
        for cache in caches {
            for key in keys {
                try await cache.expect(key, row)
            }
        }
    }

    @Test(arguments: [1, 2], [false, true]) func minorityReloadsValuesAndAbsences(size: Int, wasAbsent: Bool) async throws {
        try await withPeers(2 * size + 1) { cluster in
            let caches = try await makeCaches(in: cluster)
            let old: String? = wasAbsent ? nil : "old"
            setRows(to: old)
            try await expect(old, in: caches)

            let minority = Array(cluster.peers.prefix(size))
            try cluster.setLinks(of: minority, areBlocked: true)
            setRows(to: "new")
            try await waitUntilResumed(minority)
            try await expect("new", in: caches.prefix(size))
        }
    }

    @Test func onlyAWaitingMinorityDropsItsValuesBeforeItSendsSlots() async throws {
        try await withTestCluster(3) { cluster in
            let caches = try await makeCaches(in: cluster)
            setRows(to: "old")
            try await expect("old", in: caches)
            try await ClusterClock.sleep(for: .seconds(1))

            try cluster.setLinks(of: [cluster.peers[0]], areBlocked: true)
            let lease = cluster.peers[0].engine.replicator.lease
            try await eventually("the majority is declared dead", seconds: 180) { lease.isWaitingAsMinority }
            var counts: [Int] = []
            for (peer, cache) in zip(cluster.peers, caches) {
                #expect(peer.engine.replicator.prepareToSendSlots())
                counts.append(peer.engine.store.usage(of: cache.untyped.index).entries)
            }
            #expect(counts == [0, keys.count, keys.count])
        }
    }

    /// With one replica, the survivor receives about half of the values through a handoff. Large values are fetched separately.
    @Test(arguments: [1, 2], [1, 20_000]) func dropTellsLoadedValuesFromWrittenOnes(copies: Int, valueBytes: Int) async throws {
        try await withPeers(2) { cluster in
            let peers = cluster.peers
            let options = CacheOptions.cacheOnly().with(copies: copies)
            let caches = peers.map { $0.cache("notes", key: Int.self, value: String.self, options: options) { _ in nil } }
            try await cluster.settle()
            let value = String(repeating: "x", count: valueBytes)
            for key in keys {
                _ = try await caches[0].getOrLoad(key) { value }
                if key.isMultiple(of: 2) {
                    try await caches[0].set(key, value)
                }
            }
            try await cluster.stop(peers[1])
            try await cluster.settle()
            try await expect(value, in: [caches[0]])

            peers[0].engine.replicator.reloadableValues.evict()
            for key in keys {
                try await caches[0].expect(key, key.isMultiple(of: 2) ? value : nil)
            }
        }
    }

    @Test func loadThatOverlapsADropIsNotStored() async throws {
        try await withPeers(1) { cluster in
            let peer = cluster.peers[0]
            let cache = peer.cache("rows", key: Int.self, value: String.self, options: .reloadable())
            try await cluster.settle()
            let loaded = try await cache.getOrLoad(1) { () -> String? in
                peer.engine.replicator.reloadableValues.evict()
                return "old"
            }
            #expect(loaded == "old")
            try await cache.expect(1, nil)

            _ = try await cache.getOrLoad(1) { "new" }
            try await cache.expect(1, "new")
        }
    }

    @Test(arguments: [false, true]) func survivorOfTwoKeepsCacheOnlyValues(hasLoaded: Bool) async throws {
        try await withPeers(2) { cluster in
            // The peer with the higher ID loses its lease.
            let peers = cluster.peers.sorted { $0.cluster.me < $1.cluster.me }
            let caches = peers.map { $0.cache("visits", key: Int.self, value: String.self, options: .cacheOnly()) }
            try await cluster.settle()
            for key in keys {
                try await caches[1].set(key, "written")
            }
            if hasLoaded {
                _ = try await caches[1].getOrLoad(keys.upperBound) { "loaded" }
            }

            try cluster.setLinks(of: [peers[1]], areBlocked: true)
            try await waitUntilResumed([peers[1]])
            try await expect("written", in: [caches[1]])
        }
    }
}
