import PeerCacheCore
import PeerCacheTestTraits
import PeerCacheTesting
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Tests a canary. Peer 0 runs an old release, peer 1 a new one, and peer 2 only hosts their caches.
@Suite(.simulated, .timeLimit(.minutes(3))) struct VersionTests {
    enum Change: CaseIterable {
        case invalidate
        case invalidateMany
        case invalidateTag
        case invalidateAll
        case removeAll
        case confirmed
        case remove
        case removeMany
        case set
        case setMany
        case update

        func apply(in release: Catalog.Release) async throws {
            let cache = release.cache
            let value = release.currentValue
            switch self {
            case .invalidateMany:
                await cache.invalidate(Catalog.keys)
            case .invalidateTag:
                await cache.invalidate(tagged: "all")
            case .invalidateAll:
                await cache.invalidateAll()
            case .removeAll:
                try await cache.removeAll()
            case .confirmed:
                try await cache.invalidateConfirmed(Catalog.keys)
            case .removeMany:
                try await cache.removeMany(Catalog.keys)
            case .setMany:
                try await cache.setMany(Dictionary(uniqueKeysWithValues: Catalog.keys.map { ($0, value) }))
            case .invalidate:
                for key in Catalog.keys {
                    await cache.invalidate(key)
                }
            case .remove:
                for key in Catalog.keys {
                    try await cache.remove(key)
                }
            case .set:
                for key in Catalog.keys {
                    try await cache.set(key, value, tags: ["all"])
                }
            case .update:
                for key in Catalog.keys {
                    try await cache.update(key) { $0 = value }
                }
            }
        }
    }

    private let catalog = Catalog()

    private func withCanary(oldRelease: Int = 1, _ body: (TestCluster, [Catalog.Release]) async throws -> Void) async throws {
        try await withTestCluster(3) { cluster in
            let releases = [
                catalog.products(on: cluster.peers[0], release: oldRelease), catalog.products(on: cluster.peers[1], release: 2),
            ]
            try await cluster.waitForCaches(2)
            try await expectCurrentValues(in: releases)
            try await body(cluster, releases)
        }
    }

    private func expectCurrentValues(in releases: [Catalog.Release], sourceLocation: SourceLocation = #_sourceLocation) async throws {
        for release in releases {
            try await release.expectCurrentValues(sourceLocation: sourceLocation)
        }
    }

    @Test(arguments: [0, 1]) func bothVersionsKeepTheirValuesDuringACanary(oldRelease: Int) async throws {
        try await withCanary(oldRelease: oldRelease) { _, releases in
            for _ in 0..<3 {
                try await ClusterClock.sleep(for: .seconds(3))
                try await expectCurrentValues(in: releases)
            }
            #expect(catalog.loadCount == 2 * Catalog.keys.count)
        }
    }

    @Test(arguments: [0, 1]) func everyChangeReachesBothVersions(oldRelease: Int) async throws {
        try await withCanary(oldRelease: oldRelease) { _, releases in
            for change in Change.allCases {
                for release in releases {
                    catalog.raisePrice()
                    try await change.apply(in: release)
                    try await expectCurrentValues(in: releases)
                }
                // Values that were written have no tag.
                await releases[0].cache.invalidateAll()
                try await expectCurrentValues(in: releases)
            }
        }
    }

    /// The observer invalidates before it has connected, as a command does. It runs the old release, the new one, or a third.
    @Test(arguments: [0, 2, 3]) func observerInvalidatesAllVersionsAndEmptiesNone(release: Int) async throws {
        try await withCanary(oldRelease: 0) { cluster, releases in
            try await cluster.withObserver { observer in
                catalog.raisePrice()
                await catalog.products(on: observer, release: release).cache.invalidate(0)
                try await PeerCacheTestSupport.eventually("nothing is pending") { observer.engine.pendingRemovals.isIdle }
                for release in releases {
                    try await release.cache.expect(0, release.currentValue)
                    try await release.cache.expect(1, "\(release.number): 1")
                }
            }
        }
    }

    @Test func newVersionIsEmptiedIfAnInstanceLearnsOfItLate() async throws {
        try await withTestCluster(3) { cluster in
            let old = catalog.products(on: cluster.peers[0], release: 1)
            try await cluster.waitForCaches(1)
            try await cluster.divide([cluster.peers[0]])
            let new = catalog.products(on: cluster.peers[1], release: 2)
            try await new.expectCurrentValues()
            catalog.raisePrice()
            await old.cache.invalidate(1)
            try await new.cache.expect(1, "2: 1")
            try await cluster.heal()
            try await PeerCacheTestSupport.eventually("the new version is current") { try await new.cache.get(1) == "2: 2" }
        }
    }

    @Test func dependentsOfEachVersionFollowEveryChange() async throws {
        try await withCanary { cluster, releases in
            let pages = zip(cluster.peers, releases).map { peer, release in
                let options = CacheOptions.reloadable().with(
                    nearFor: .zero,
                    version: .init("\(release.number)"),
                    dependsOn: [release.cache]
                )
                return peer.cache("pages", key: Int.self, value: String.self, options: options) { try await release.cache.get($0) }
            }
            try await cluster.waitForCaches(4)
            for change in [Change.invalidate, .invalidateTag, .invalidateAll, .confirmed, .set] {
                for changed in releases {
                    catalog.raisePrice()
                    try await change.apply(in: changed)
                    for (page, release) in zip(pages, releases) {
                        try await page.expect(3, release.currentValue)
                    }
                }
            }
        }
    }

    @Test func inputThatIsListedByNameIsFollowedInItsLaterVersion() async throws {
        struct Name: NamedCache {
            let name: String
        }
        try await withTestCluster(2) { cluster in
            let peer = cluster.peers[0]
            let pages = peer.cache(
                "pages",
                key: Int.self,
                value: String.self,
                options: .reloadable().with(dependsOn: [Name(name: "products")])
            )
            let release = catalog.products(on: peer, release: 2)
            let writer = catalog.products(on: cluster.peers[1], release: 3)
            try await cluster.waitForCaches(3)
            for _ in 0..<2 {
                #expect(try await pages.getOrLoad(1) { try await release.cache.get(1) } == release.currentValue)
                catalog.raisePrice()
                await writer.cache.invalidate(1)
                try await cluster.settle()
            }
        }
    }

    @Test func reportsUseTheNameWithoutTheVersion() async throws {
        try await withCanary { cluster, releases in
            #expect(releases[1].cache.name == "products")
            for peer in cluster.peers {
                #expect(Array(peer.snapshot().caches.keys) == ["products"])
                let lines = String(buffer: MetricsPage.text(peer.statistics)).split(separator: "\n")
                #expect(lines.count { $0.hasPrefix("peercache_cache_entries{") } == 1)
                #expect(!lines.contains { $0.contains("#version") })
            }
            try await PeerCacheTestSupport.eventually("two copies of two versions are counted") {
                let entries = cluster.peers.compactMap { $0.snapshot().caches["products"]?.entries }
                return entries.reduce(0, +) == 4 * Catalog.keys.count
            }
        }
    }

    @Test func buildVersionFollowsTheReleaseName() async throws {
        let names = Lock(["a", "a", "b"])
        try await withTestCluster(3, configure: { $0.release = names.withLock { $0.removeFirst() } }) { cluster in
            let options = CacheOptions.reloadable().with(nearFor: .zero, version: .build)
            let releases = cluster.peers.map { peer in
                catalog.products(on: peer, release: peer.configuration.release == "a" ? 1 : 2, options: options)
            }
            try await cluster.waitForCaches(2)
            try await expectCurrentValues(in: releases)
            #expect(catalog.loadCount == 2 * Catalog.keys.count)
        }
        let configuration = try CachePeerConfiguration.fromEnvironment(cluster: "shop", environment: ["PEERCACHE_RELEASE": "a1b2"])
        #expect(configuration.release == "a1b2")
    }

    @Test func laterLookupReturnsTheRegisteredVersion() async throws {
        let peer = try CachePeer.alone()
        try await catalog.products(on: peer, release: 2).expectCurrentValues()
        try await peer.cache("products", key: Int.self, value: String.self).expect(1, "2: 1")
        try await expectError(.incompatibleCache) {
            _ = try await peer.cache("products", key: Int.self, value: Int.self, options: .reloadable()).get(1)
        }
        #expect(catalog.loadCount == Catalog.keys.count)
    }

    @Test func versionIsRejectedWhereItCannotWork() async throws {
        let cases = [("c", CacheOptions.cacheOnly()), (String(repeating: "c", count: 104), CacheOptions.reloadable())]
        for (name, var options) in cases {
            options.version = 2
            let cache = try CachePeer.alone().cache(name, key: Int.self, value: Int.self, options: options)
            let error = try await expectError(.invalidConfiguration) { _ = try await cache.get(1) }
            #expect(error?.message.contains("version is 2") == true)
        }
    }

    @Test func everyKindOfLoaderGetsTheSameDefaultCodec() throws {
        func codecNames<Value: Codable & Sendable>(of type: Value.Type) throws -> [String] {
            let peer = try CachePeer.alone()
            let loaded = peer.cache("loaded", key: Int.self, value: type) { _, old in Loaded(old) }
            let batch = peer.cache("batch", key: Int.self, value: type, batch: 10) { _ in [:] }
            return [loaded.codec.name, batch.codec.name]
        }
        let peer = try CachePeer.alone()
        let text = peer.cache("text", key: Int.self, value: String.self, options: .reloadable()).codec.name
        let bytes = peer.cache("bytes", key: Int.self, value: [UInt8].self, options: .reloadable()).codec.name
        let number = peer.cache("number", key: Int.self, value: Int.self, options: .reloadable()).codec.name
        #expect(try codecNames(of: String.self) == [text, text])
        #expect(try codecNames(of: [UInt8].self) == [bytes, bytes])
        #expect(try codecNames(of: Int.self) == [number, number])
    }
}
