import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests caches that only some peers have registered. The other peers still store and serve their values.
@Suite(.simulated, .timeLimit(.minutes(2))) struct HostingTests {
    private final class Rows: Sendable {
        private let count = Lock(0)
        var loads: Int { count.withLock { $0 } }

        func row(_ id: Int) -> String? {
            count.withLock { $0 += 1 }
            return id < 0 ? nil : "row \(id)"
        }
    }

    private func cache(
        _ peer: CachePeer,
        _ options: CacheOptions = .reloadable().with(nearFor: .zero),
        _ rows: Rows? = nil
    ) -> Cache<Int, String> {
        guard let rows else {
            return peer.cache("c", key: Int.self, value: String.self, options: options)
        }
        return peer.cache("c", key: Int.self, value: String.self, options: options) { rows.row($0) }
    }

    @Test func peersStoreValuesOfUnregisteredCaches() async throws {
        try await withCluster(of: 3) { peers in
            let first = cache(peers[0], .cacheOnly().with(nearFor: .zero))
            for key in 0..<90 {
                try await first.set(key, "v\(key)", tags: ["t"])
            }
            for key in 0..<90 {
                try await first.expect(key, "v\(key)")
            }
            let entryCounts = peers.map { $0.snapshot().caches["c"]?.entries ?? 0 }
            #expect(entryCounts.allSatisfy { $0 > 0 }, "\(entryCounts)")
            for key in 0..<30 {
                try await first.remove(key)
            }
            for key in 30..<40 {
                try await first.update(key) { $0? += "!" }
            }
            let found = try await first.getMany(0..<90)
            #expect(found.count == 60)
            #expect(found[35] == "v35!")
            #expect(found[80] == "v80")
            // A peer that registers the cache later sees the same values.
            let second = cache(peers[1])
            for key in 0..<90 {
                try await second.expect(key, found[key])
            }
            try await second.removeAll(tagged: "t")
            for key in 40..<90 {
                try await first.expect(key, nil)
            }
        }
    }

    /// The owner has no loader, so the caller loads the value once and the owner stores it.
    @Test func ownerStoresValuesLoadedByTheCaller() async throws {
        let rows = Rows()
        try await withCluster(of: 3) { peers in
            let first = cache(peers[0], .reloadable().with(nearFor: .zero), rows)
            for _ in 0..<3 {
                for key in 0..<60 {
                    try await first.expect(key, "row \(key)")
                }
            }
            #expect(rows.loads == 60)
            for _ in 0..<2 {
                #expect(try await first.getMany(60..<200).count == 140)
            }
            #expect(rows.loads == 200)
            // Concurrent callers share one load per key.
            try await withThrowingTaskGroup(of: Void.self) { group in
                for task in 0..<200 {
                    group.addTask { try await first.expect(1_000 + task % 10, "row \(1_000 + task % 10)") }
                }
                try await group.waitForAll()
            }
            #expect(rows.loads == 210)
            try await first.expect(-1, nil)
            let second = cache(peers[1], .reloadable().with(nearFor: .zero), rows)
            for key in 0..<200 {
                try await second.expect(key, "row \(key)")
            }
            #expect(rows.loads == 211)
        }
    }

    @Test func callerReceivesTheErrorOfItsOwnLoader() async throws {
        struct Down: Error {}
        try await withCluster(of: 2) { peers in
            let cache = peers[0].cache("c", key: Int.self, value: String.self, options: .reloadable().with(nearFor: .zero)) { _ in
                throw Down()
            }
            for key in 0..<10 {
                await #expect(throws: Down.self) { try await cache.get(key) }
            }
            for key in 0..<10 {
                try await cache.set(key, "v")
            }
            for key in 0..<10 {
                try await cache.expect(key, "v")
            }
        }
    }

    /// The peers that join and leave in this test register no caches.
    @Test func valuesMoveAmongPeersThatHaveNotRegisteredTheCache() async throws {
        try await withCluster(of: 1) { peers in
            let first = cache(peers[0], .reloadable().with(copies: 1, nearFor: .zero))
            for key in 0..<200 {
                try await first.set(key, "v\(key)")
            }
            for _ in 0..<2 {
                let node = try CachePeer(configuration: testConfiguration(seeds: [try #require(peers[0].address)]))
                try await withGracefulShutdown(node) {
                    try await eventually("two members, all settled", seconds: 50) {
                        (peers + [node]).allSatisfy { $0.readiness.isReady && $0.snapshot().memberCount == 2 }
                    }
                    for key in 0..<200 {
                        try await first.expect(key, "v\(key)")
                    }
                    #expect(node.snapshot().caches["c"]?.entries ?? 0 > 0)
                }
                for key in 0..<200 {
                    try await first.expect(key, "v\(key)")
                }
            }
        }
    }

    /// An observer connects to only a few peers, so those peers must relay its cache announcement to the rest.
    @Test func cacheRegisteredByAnObserverIsHostedByAllPeers() async throws {
        try await withCluster(of: 3) { peers in
            let observer = try CachePeer(configuration: testConfiguration(seeds: peers.compactMap(\.address)) { $0.role = .observer })
            let own = cache(observer, .cacheOnly().with(nearFor: .zero))
            try await withThrowingTaskGroup(of: Void.self) { group in
                defer { group.cancelAll() }
                group.addTask { try await observer.run() }
                for key in 0..<30 {
                    try await own.set(key, "v\(key)")
                }
                for key in 0..<30 {
                    try await own.expect(key, "v\(key)")
                }
            }
            try await eventually("every peer stores all entries") { peers.allSatisfy { $0.snapshot().caches["c"]?.entries == 30 } }
        }
    }

    /// A deploy changes a cache's key or value type. A peer that stores the cache without having registered it must adopt the new types.
    @Test func hostingPeerAdoptsNewTypes() async throws {
        try await withCluster(of: 1) { peers in
            for _ in 0..<2 {
                for isNew in [false, true] {
                    let app = try CachePeer(configuration: testConfiguration(seeds: [try #require(peers[0].address)]))
                    let texts = isNew ? nil : app.cache("c", key: Int.self, value: String.self, options: .reloadable())
                    let numbers = isNew ? app.cache("c", key: Int.self, value: Int.self, options: .reloadable()) : nil
                    try await withGracefulShutdown(app) {
                        for key in 0..<20 {
                            try await texts?.set(key, "v")
                            try await numbers?.set(key, key)
                        }
                        for key in 0..<20 {
                            try await texts?.expect(key, "v")
                            try await numbers?.expect(key, key)
                        }
                    }
                }
            }
        }
    }

    @Test func hostsAdoptTheTierAndRegionOptionsAndPassThemOn() async throws {
        try await withCluster(of: 1) { peers in
            func join(_ peer: CachePeer, until isDone: @escaping @Sendable () -> Bool) async throws {
                try await withGracefulShutdown(peer) { try await eventually("the options are adopted") { isDone() } }
            }
            let configuration = testConfiguration(seeds: [try #require(peers[0].address)])
            for isRestricted in [true, false, true] {
                let app = try CachePeer(configuration: configuration)
                let node = try CachePeer(configuration: configuration)
                let wanted = isRestricted ? CacheOptions.reloadable().with(tier: false, acrossRegions: .nothing) : CacheOptions.reloadable()
                _ = cache(app, wanted)
                for (joining, host) in [(app, peers[0]), (node, node)] {
                    try await join(joining) {
                        let options = host.engine.caches["c"]?.descriptor.options as? CacheOptions
                        return options?.tier == wanted.tier && options?.acrossRegions == wanted.acrossRegions
                    }
                }
            }
        }
    }

    private func announcement(
        name: [UInt8] = [67],
        copies: Int = 2,
        staleFor: TimeToLive = .zero,
        isRelayed: Bool = false,
        options: HostOptions = HostOptions(kind: .reloadable)
    ) -> WireCache {
        WireCache(
            name: name,
            type: 1,
            copies: copies,
            ackedBy: 1,
            nearFor: .max,
            staleFor: staleFor,
            isVersioned: true,
            isRelayed: isRelayed,
            hostOptions: options
        )
    }

    /// Announces a cache to a peer, and returns the memory cap that the peer applies afterwards.
    private func announce(memoryMax: UInt64, of storeBytes: UInt64, isRelayed: Bool = false, to peer: CachePeer) throws -> Int? {
        let options = HostOptions(kind: .reloadable, memoryMax: memoryMax, storeBytes: storeBytes)
        _ = try #require(peer.engine.plugins.all.first as? CacheHosting).host(announcement(isRelayed: isRelayed, options: options))
        return try #require(peer.engine.caches["C"]?.descriptor.options as? CacheOptions).memoryMax?.bytes
    }

    @Test func relayedAnnouncementDoesNotReplaceKnownOptions() async throws {
        try await withRunningPeer(testConfiguration { $0.memory = .megabytes(64) }) { peer throws in
            #expect(try announce(memoryMax: 2 << 20, of: 8 << 20, isRelayed: true, to: peer) == 2 << 20)
            #expect(try announce(memoryMax: 3 << 20, of: 8 << 20, isRelayed: true, to: peer) == 2 << 20)
            #expect(try announce(memoryMax: 3 << 20, of: 8 << 20, to: peer) == 3 << 20)
        }
    }

    @Test func smallerHostScalesTheAnnouncedMemoryCapDown() async throws {
        try await withRunningPeer(testConfiguration { $0.memory = .megabytes(64) }) { peer throws in
            let store = peer.snapshot().storeBytesMax
            #expect(try announce(memoryMax: 1 << 30, of: 16 << 30, to: peer) == store / 16)
            #expect(try announce(memoryMax: 1 << 20, of: .max, to: peer) == 1 << 20)
            #expect(try announce(memoryMax: .max, of: 0, to: peer) == store / 2)
        }
    }

    @Test func invalidCacheAnnouncementsAreRejected() async throws {
        try await withRunningPeer(testConfiguration()) { peer in
            let wrong = [announcement(name: []), announcement(name: [0xFF]), announcement(copies: 9), announcement(staleFor: .max)]
            let hosting = try #require(peer.engine.plugins.all.first as? CacheHosting)
            for cache in wrong {
                #expect(hosting.host(cache) == nil)
            }
            #expect(peer.engine.caches.all.isEmpty)
            let right = announcement()
            #expect(hosting.host(right) != nil)
            #expect(hosting.host(right) == nil, "the cache is already hosted")
            #expect(peer.engine.caches.all.count == 1)
            #expect(peer.engine.caches.firstError == nil)
        }
    }
}
