import PeerCacheCore
import PeerCacheTestTraits
import PeerCacheTesting
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Tests that a version or a replaced cache goes away with its last user, and that a rollback finds none of its old values.
@Suite(.simulated, .timeLimit(.minutes(5))) struct RetirementTests {
    enum Succession: CaseIterable {
        case firstVersion
        case nextVersion
        case newName
    }

    private let catalog = Catalog()

    private func oldRelease(on peer: CachePeer, _ succession: Succession) -> Catalog.Release {
        catalog.products(on: peer, release: succession == .nextVersion ? 1 : 0)
    }

    private func newRelease(on peer: CachePeer, _ succession: Succession) -> Catalog.Release {
        guard succession == .newName else { return catalog.products(on: peer, release: 2) }
        return catalog.products(on: peer, release: 2, name: "goods", options: .reloadable().with(nearFor: .zero, replaces: "products"))
    }

    @Test(arguments: Succession.allCases, [false, true])
    func deployFreesTheOldValuesAndARollbackLoadsThemAgain(succession: Succession, hasTier: Bool) async throws {
        let store = MemoryTierStore()
        try await withTestCluster(2, configure: { $0.tier = hasTier ? .store(store) : nil }) { cluster in
            let oldPeer = cluster.peers[0]
            let newPeer = cluster.peers[1]
            let old = oldRelease(on: oldPeer, succession)
            let new = newRelease(on: newPeer, succession)
            try await cluster.waitForCaches(2)
            try await old.expectCurrentValues()
            try await new.expectCurrentValues()

            try await cluster.stop(oldPeer)
            try await cluster.waitForCaches(1)
            try await PeerCacheTestSupport.eventually("only the new values remain") { newPeer.snapshot().entries == Catalog.keys.count }
            try await new.expectCurrentValues()
            #expect(catalog.loadCount == 2 * Catalog.keys.count)

            catalog.raisePrice()
            await new.cache.invalidate(Catalog.keys)
            // The instance that has invalidated the values leaves first, so that it cannot empty the old version when that returns.
            let host = try await cluster.join()
            try await cluster.stop(newPeer)
            try await oldRelease(on: host, succession).expectCurrentValues()
        }
    }

    /// One instance is stopped before the next starts, so the releases meet only in the tier.
    @Test(arguments: Succession.allCases) func tierKeepsARestartWarmButNoRollbackStale(succession: Succession) async throws {
        let store = MemoryTierStore()
        func run(_ body: (CachePeer) async throws -> Void) async throws {
            try await withTestCluster(1, configure: { $0.tier = .store(store) }) { cluster in
                try await body(cluster.peers[0])
                try await ClusterClock.sleep(for: .seconds(3))
            }
        }
        try await run { try await oldRelease(on: $0, succession).expectCurrentValues() }
        try await run { try await oldRelease(on: $0, succession).expectCurrentValues() }
        #expect(catalog.loadCount == Catalog.keys.count)

        try await run { try await newRelease(on: $0, succession).expectCurrentValues() }
        try await run { peer in
            let new = newRelease(on: peer, succession)
            try await new.expectCurrentValues()
            #expect(catalog.loadCount == 2 * Catalog.keys.count)
            catalog.raisePrice()
            await new.cache.invalidate(Catalog.keys)
        }
        try await run { try await oldRelease(on: $0, succession).expectCurrentValues() }
    }

    @Test func versionStaysWhileOnlyAnObserverUsesIt() async throws {
        try await withTestCluster(3) { cluster in
            let new = catalog.products(on: cluster.peers[0], release: 2)
            try await cluster.withObserver { observer in
                let old = catalog.products(on: observer, release: 1)
                try await cluster.waitForCaches(2, on: [observer])
                try await old.expectCurrentValues()
                try await ClusterClock.sleep(for: .seconds(8))
                try await old.expectCurrentValues()
                #expect(catalog.loadCount == Catalog.keys.count)

                catalog.raisePrice()
                await new.cache.invalidate(Catalog.keys)
                try await old.expectCurrentValues()
            }
            try await cluster.waitForCaches(1)
        }
    }

    @Test func observerForgetsARetiredVersion() async throws {
        try await withTestCluster(3) { cluster in
            let oldPeer = cluster.peers[0]
            _ = catalog.products(on: oldPeer, release: 1)
            _ = catalog.products(on: cluster.peers[1], release: 2)
            try await cluster.withObserver { observer in
                let new = catalog.products(on: observer, release: 2)
                try await cluster.waitForCaches(2, on: [observer])
                try await cluster.kill(oldPeer)
                await new.cache.invalidate(Catalog.keys)
                try await cluster.waitForCaches(1, on: [observer])
            }
        }
    }

    @Test func onlyVersionOutlastsItsUsers() async throws {
        try await withTestCluster(2) { cluster in
            try await catalog.products(on: cluster.peers[0], release: 1).expectCurrentValues()
            try await cluster.stop(cluster.peers[0])
            try await ClusterClock.sleep(for: .seconds(5))
            try await catalog.products(on: cluster.join(), release: 1).expectCurrentValues()
            #expect(catalog.loadCount == Catalog.keys.count)
        }
    }

    /// A cache of 0.7.0 without a preset is hosted as best-effort.
    @Test func bestEffortCacheIsRetiredOnceAVersionHasReplacedIt() async throws {
        try await withTestCluster(2) { cluster in
            let successor = cluster.peers[1]
            _ = cluster.peers[0].cache("products", key: Int.self, value: String.self, options: .bestEffort())
            _ = catalog.products(on: successor, release: 2)
            try await cluster.waitForCaches(2)
            try await cluster.stop(cluster.peers[0])
            try await eventually("the old cache is retired") { successor.engine.caches["products"] == nil }
        }
    }

    @Test func cacheOnlyValuesAreNeverRetired() async throws {
        try await withTestCluster(2) { cluster in
            let sessions = cluster.peers[0].cache("products", key: Int.self, value: String.self, options: .cacheOnly())
            _ = catalog.products(on: cluster.peers[1], release: 2)
            try await cluster.waitForCaches(2)
            try await sessions.set(1, "kept")
            try await cluster.stop(cluster.peers[0])
            try await ClusterClock.sleep(for: .seconds(5))
            let returned = try await cluster.join().cache("products", key: Int.self, value: String.self, options: .cacheOnly())
            try await returned.expect(1, "kept")
        }
    }

    @Test func valuesDerivedFromARetiredVersionAreRemoved() async throws {
        try await withTestCluster(2) { cluster in
            let releases = cluster.peers.enumerated().map { catalog.products(on: $1, release: $0 + 1) }
            let pages = zip(cluster.peers, releases).map { peer, release in
                let options = CacheOptions.reloadable().with(nearFor: .zero, dependsOn: [release.cache])
                return peer.cache("pages", key: Int.self, value: String.self, options: options) { try await release.cache.get($0) }
            }
            try await cluster.waitForCaches(3)
            try await pages[0].expect(1, "1: 1")
            try await cluster.stop(cluster.peers[0])
            try await cluster.waitForCaches(2)
            catalog.raisePrice()
            await releases[1].cache.invalidate(1)
            try await pages[1].expect(1, "2: 2")
        }
    }

    /// A store has room for 4,096 caches and 64 quotas.
    @Test func longRunningMemberSurvives5000Releases() async throws {
        try await withTestCluster(1) { cluster in
            let peer = cluster.peers[0]
            let own = catalog.products(on: peer, release: 0)
            var options = CacheOptions.reloadable()
            options.memoryMax = .megabytes(1)
            var indices: Set<CacheIndex> = []
            for first in stride(from: UInt64(0), to: 5_000, by: 50) {
                for release in first..<first + 50 {
                    let name = CacheName.version(release, of: "products")
                    let hosted = peer.register(name, options: options, types: .hosted(fingerprint: 1, isVersioned: false), loader: nil)
                    try #require(hosted.descriptor.failure == nil)
                    peer.engine.dependencies.add(name, dependsOn: ["stock"])
                    indices.insert(hosted.index)
                }
                try await PeerCacheTestSupport.eventually("the releases are retired") { peer.engine.caches.all.count == 1 }
            }
            #expect(indices.count == 50)
            #expect(peer.engine.dependencies.allInputs(of: CacheName.version(0, of: "products")).isEmpty)
            try await own.expectCurrentValues()
        }
    }

    /// The registrations stand for the announcements of instances that come and go. Each release is the only user of its name.
    @Test func renamedCachesShareTheirPlacesInTheStore() async throws {
        try await withTestCluster(1) { cluster in
            let peer = cluster.peers[0]
            let own = catalog.products(on: peer, release: 0)
            let options = CacheOptions.reloadable().with(replaces: "products")
            var indices: Set<CacheIndex> = []
            for first in stride(from: 0, to: 200, by: 50) {
                for release in first..<first + 50 {
                    let types = CacheTypes.hosted(fingerprint: 1, isVersioned: false)
                    let hosted = peer.register("products-\(release)", options: options, types: types, loader: nil)
                    try #require(hosted.descriptor.failure == nil)
                    indices.insert(hosted.index)
                }
                try await PeerCacheTestSupport.eventually("the releases are retired") { peer.engine.caches.all.count == 1 }
            }
            #expect(indices.count == 50)
            #expect(peer.engine.links.names(linkedTo: "products").isEmpty)
            try await own.expectCurrentValues()
        }
    }

    @Test func renamedCacheTakesThePlaceOfARetiredOneWithoutItsValues() async throws {
        try await withTestCluster(1) { cluster in
            let host = cluster.peers[0]
            var previous: CachePeer?
            var indices: Set<CacheIndex> = []
            for release in 1...5 {
                let peer = try await cluster.join()
                let options = CacheOptions.reloadable().with(nearFor: .zero, replaces: release == 1 ? nil : "products-\(release - 1)")
                let products = catalog.products(on: peer, release: release, name: "products-\(release)", options: options)
                if let previous {
                    try await cluster.stop(previous)
                }
                try await cluster.waitForCaches(1)
                try await products.expectCurrentValues()
                try await products.expectCurrentValues()
                #expect(catalog.loadCount == release * Catalog.keys.count)
                indices.formUnion(host.engine.caches.all.map(\.index))
                previous = peer
            }
            #expect(indices.count == 3, "the first name keeps its place, and the later ones take turns")
        }
    }
}
