import PeerCacheCore
import PeerCacheStore
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTier
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// A tier store that fails or reverts to older data must not make the cluster serve stale values.
@Suite(.simulated, .timeLimit(.minutes(2))) struct TierOutageTests: TierFixture {
    let store = BreakableStore()
    let source = CountingSource()

    @Test(arguments: [BreakableStore.Mode.fails, .hangs, .hangsIgnoringCancellation]) func removalsDuringAnOutageAreNotLost(
        mode: BreakableStore.Mode
    ) async throws {
        source[1] = "old"
        try await withPeers(2, timeout: .milliseconds(100)) { peers, caches in
            try await caches[0].expect(1, "old")
            try await waitUntilFlushed(peers)
            store.setMode(mode)
            source[1] = "new"
            for cache in caches {
                try await cache.remove(1)
            }
            #expect(peers.contains { $0.tier?.pendingCount != 0 })
            try await caches[1].expect(1, "new")
            try await caches[0].remove(1)
            store.setMode(.works)
            source[1] = "newer"
            try await caches[1].expect(1, "newer")
            try await waitUntilFlushed(peers)
        }
        try await withPeers(1) { _, caches in try await caches[0].expect(1, "newer") }
    }

    /// If a removal arrives during a tier read, the result of that read must not be served to later callers.
    @Test func removalInvalidatesAnInFlightTierRead() async throws {
        source[1] = "old"
        try await withPeers(1) { peers, caches in
            try await caches[0].expect(1, "old")
            try await waitUntilFlushed(peers)
        }
        try await withPeers(1) { peers, caches in
            store.setMode(.hangs)
            let reads = store.reads
            async let early = caches[0].get(1)
            try await eventually("the tier read has started") { store.reads > reads }
            source[1] = "new"
            async let removal: Void = caches[0].remove(1)
            try await eventually("the removal is applied locally") { peers[0].tier?.pendingCount == 1 }
            store.setMode(.works)
            try await removal
            let first = try await early
            #expect(first == "old" || first == "new")
            try await caches[0].expect(1, "new")
        }
    }

    /// Restoring a server from a snapshot brings back the entries that were removed after the snapshot was taken.
    @Test func entriesRestoredFromASnapshotAreIgnored() async throws {
        source[1] = "old"
        try await withPeers(2, timeout: .milliseconds(200)) { peers, caches in
            try await caches[0].expect(1, "old")
            try await waitUntilFlushed(peers)
            store.save()
            source[1] = "new"
            try await caches[0].remove(1)
            store.restart(as: "second")
            store.setMode(.fails)
            var key = 2
            try await eventually("the peers detect the outage") {
                key += 1
                try await caches[0].set(key, "x")
                return !peers.contains { $0.tier?.isUp == true }
            }
            store.setMode(.works)
            try await eventually("the peers reconnect") { peers.allSatisfy { $0.tier?.isUp == true } }
            try await waitUntilFlushed(peers)
            // Drop the tombstones, because peers do not keep them forever.
            for untyped in caches.map(\.untyped) {
                _ = untyped.descriptor.key(1.keyBytes).withView {
                    untyped.entries.store.drop(untyped.descriptor.id($0.hash), $0.bytes.bytes)
                }
            }
            try await caches[0].expect(1, "new")
        }
        store.restart(as: "third")
        try await withPeers(1) { _, caches in try await caches[0].expect(1, "new") }
    }

    /// An earlier cluster's clock ran ahead, so its stamps are higher than the current ones.
    @Test func stampsFromTheFutureDoNotWin() async throws {
        let names = TierKeyFormat(cluster: "test", cache: "c")
        let ahead = ClockReading(at: ClusterClock.wallNow + .seconds(3_600))
        func entry(_ key: [UInt8], _ clock: ClockReading, _ content: TierRecord.Content) -> TierEntry {
            TierEntry(key: key, value: TierRecord(Stamp(clock: clock, origin: 1), content).bytes, lifetime: nil)
        }
        let old = TierRecord.Content.value(
            Array("old".utf8),
            expiresAt: nil,
            typeFingerprint: 0,
            datasetHash: TierRecord.fingerprint("first")
        )
        _ = try await store.write([entry(names.watermarkKey, ClockReading(rawValue: 1), .watermark(datasetID: "first"))])
        _ = try await store.write((1...3).map { entry(names.entry($0.keyBytes), ahead, old) })
        try await withPeers(1) { peers, caches in
            try await caches[0].expect(1, "old")
            try await caches[0].set(2, "new")
            try await caches[0].remove(3)
            try await waitUntilFlushed(peers)
        }
        try await withPeers(1) { _, caches in
            try await caches[0].expect(1, "old")
            try await caches[0].expect(2, "new")
            try await caches[0].expect(3, nil)
        }
    }

    /// The previous owner stops during a tier outage, so its pending tier writes are lost.
    @Test func newOwnerWritesMissedRemovalsToTheTier() async throws {
        for key in 0..<60 {
            source[key] = "old"
        }
        try await withPeers(2, timeout: .milliseconds(100)) { peers, _ in
            let source = source
            let store = store
            let seed = try #require(peers[0].address)
            let third = try CachePeer(
                configuration: testConfiguration(seeds: [seed]) { $0.tier = .store(store, timeout: .milliseconds(100)) }
            )
            let cache = third.cache("c", key: Int.self, value: String.self, options: .reloadable().with(nearFor: .zero)) { source.load($0) }
            let run = Task { try await third.run() }
            defer { run.cancel() }
            try await eventually("the third peer has joined") {
                (peers + [third]).allSatisfy { $0.snapshot().memberCount == 3 && $0.readiness.isReady }
            }
            for key in 0..<60 {
                try await cache.expect(key, "old")
            }
            try await waitUntilFlushed(peers + [third])
            store.setMode(.fails)
            for key in 0..<60 {
                source[key] = "new"
                try await cache.remove(key)
            }
            #expect(third.tier?.pendingCount != 0)
            run.cancel()
            _ = await run.result
            try await eventually("the third peer has left") { peers.allSatisfy { $0.snapshot().memberCount == 2 } }
            store.setMode(.works)
            try await waitUntilFlushed(peers)
        }
        try await withPeers(1) { _, caches in
            for key in 0..<60 {
                try await caches[0].expect(key, "new")
            }
        }
    }

    /// The successor has no copy, and the low transfer rate makes the tombstones arrive long after the placement has changed.
    @Test func newOwnerWritesRemovalsThatArriveLateInATakeover() async throws {
        let options = CacheOptions.reloadable().with(copies: 1, nearFor: .zero)
        let removedKeys = 0..<60
        let ballast = String(repeating: "x", count: 10_000)
        let store = store
        try await withCluster(of: 2) {
            $0.tier = .store(store, timeout: .milliseconds(100))
            $0.transferRate = .bytes(64 * 1024)
        } _: { peers in
            let caches = peers.map { $0.cache("c", key: Int.self, value: String.self, options: options) }
            try await eventually("the peers are ready") { peers.allSatisfy { $0.tier?.isUp == true && $0.readiness.isReady } }
            for key in 0..<120 {
                try await caches[1].set(key, removedKeys.contains(key) ? "old" : ballast)
            }
            try await waitUntilFlushed(peers)
            store.setMode(.fails)
            for key in removedKeys {
                try await caches[1].remove(key)
            }
            await peers[1].stop()
            store.setMode(.works)
            try await waitUntilFlushed([peers[0]])
        }
        try await withPeers(1, options: options, hasLoader: false) { _, caches in
            for key in removedKeys {
                try await caches[0].expect(key, nil)
            }
            try await caches[0].expect(removedKeys.upperBound, ballast)
        }
    }

    @Test func manyChangesDuringAnOutageClearTheTier() async throws {
        try await withPeers(1, timeout: .milliseconds(100), hasLoader: false) { peers, caches in
            try await caches[0].set(-1, "old")
            store.setMode(.fails)
            try await caches[0].remove(-1)
            // Pending changes are limited to 1 MiB, and each takes 200 bytes.
            for key in 0..<6000 {
                try await caches[0].set(key, "x")
            }
            #expect(try #require(peers[0].tier).pendingCount < 6000)
            store.setMode(.works)
            try await waitUntilFlushed(peers)
        }
        try await withPeers(1, hasLoader: false) { _, caches in try await caches[0].expect(-1, nil) }
    }

    @Test func overflowOfTheQueueIsLoggedOnce() async throws {
        let log = RecordedLog()
        try await withCluster(of: 1) {
            $0.tier = .store(store)
            $0.logger = log.logger
        } _: { peers in
            let cache = peers[0].cache("c", key: Int.self, value: String.self, options: .reloadable())
            try await waitUntilFlushed(peers)
            store.setMode(.fails)
            for key in 0..<6000 {
                try await cache.set(key, "x")
            }
            try await ClusterClock.sleep(for: .seconds(1))
            let warnings = log.lines.filter { $0.hasPrefix("warning Tier may have lost writes") && $0.contains("overflowed") }
            #expect(warnings.count == 1)
        }
    }

    @Test(arguments: [1, 2]) func clusterThatStartsDuringAnOutageDropsOnlyReloadableValues(peerCount: Int) async throws {
        let source = source
        let store = store
        source[1] = "old"
        try await withPeers(1) { peers, caches in
            try await caches[0].expect(1, "old")
            try await peers[0].cache("written", key: Int.self, value: String.self, options: .cacheOnly()).set(1, "kept")
            try await waitUntilFlushed(peers)
            store.setMode(.fails)
            source[1] = "new"
            await caches[0].invalidate(1)
        }
        try await ClusterClock.sleep(for: .seconds(1))
        try await withCluster(of: peerCount, configure: { $0.tier = .store(store) }) { peers in
            let loaded = peers.map { peer in peer.cache("c", key: Int.self, value: String.self) { source.load($0) } }
            let written = peers.map { $0.cache("written", key: Int.self, value: String.self, options: .cacheOnly()) }
            store.setMode(.works)
            try await waitUntilFlushed(peers)
            try await loaded[0].expect(1, "new")
            try await written[0].expect(1, "kept")
        }
    }

    @Test func peerThatJoinsDuringAnOutageKeepsTheValuesOfItsCluster() async throws {
        let source = source
        let store = store
        try await withPeers(1) { peers, caches in
            try await ClusterClock.sleep(for: .seconds(1))
            try await caches[0].set(1, "kept")
            try await ClusterClock.sleep(for: .seconds(1))
            store.setMode(.fails)
            let seed = try #require(peers[0].address)
            let configuration = testConfiguration(seeds: [seed]) { $0.tier = .store(store) }
            try await withRunningPeer(configuration) { joiner in
                _ = joiner.cache("c", key: Int.self, value: String.self, options: .reloadable().with(nearFor: .zero)) { source.load($0) }
                try await eventually("the peer has joined") { joiner.snapshot().memberCount == 2 && joiner.readiness.isReady }
                store.setMode(.works)
                try await waitUntilFlushed(peers + [joiner])
            }
        }
        try await withPeers(1) { _, caches in try await caches[0].expect(1, "kept") }
    }
}
