import PeerCacheCore
import PeerCacheTestTraits
import PeerCacheTesting
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Tests a canary of a strict cache. Peer 0 runs an old release, peer 1 a new one, and the others only host their caches.
@Suite(.simulated, .timeLimit(.minutes(3))) struct StrictVersionTests {
    private let catalog = Catalog()

    private func products(on peer: CachePeer, release: Int) -> Catalog.Release {
        var options = CacheOptions.strict
        options.version = release == 0 ? nil : .init("\(release)")
        return catalog.products(on: peer, release: release, options: options)
    }

    private func withPeers(_ count: Int, _ body: (TestCluster) async throws -> Void) async throws {
        let configure: @Sendable (inout CachePeerConfiguration) -> Void = { configuration in
            configuration.minimumPeers = 2
            configuration.failureDetection = .standard
        }
        try await withTestCluster(count, configure: configure) { try await body($0) }
    }

    private func withCanary(
        oldRelease: Int,
        _ body: (TestCluster, _ old: Catalog.Release, _ new: Catalog.Release) async throws -> Void
    )
        async throws
    {
        try await withPeers(4) { cluster in
            let old = products(on: cluster.peers[0], release: oldRelease)
            let new = products(on: cluster.peers[1], release: 2)
            try await cluster.waitForCaches(2)
            try await old.expectCurrentValues()
            try await new.expectCurrentValues()
            try await body(cluster, old, new)
        }
    }

    @Test(arguments: [0, 1]) func bothVersionsKeepTheirValuesDuringACanary(oldRelease: Int) async throws {
        try await withCanary(oldRelease: oldRelease) { _, old, new in
            try await ClusterClock.sleep(for: .seconds(5))
            try await old.expectCurrentValues()
            try await new.expectCurrentValues()
            #expect(catalog.loadCount == 2 * Catalog.keys.count)
        }
    }

    @Test(arguments: [0, 1]) func everyChangeReachesBothVersions(oldRelease: Int) async throws {
        try await withCanary(oldRelease: oldRelease) { _, old, new in
            for change in VersionTests.Change.allCases where change != .update {
                for release in [old, new] {
                    catalog.raisePrice()
                    try await change.apply(in: release)
                    try await old.expectCurrentValues()
                    try await new.expectCurrentValues()
                }
                // Values that were written have no tag.
                await old.cache.invalidateAll()
            }
        }
    }

    @Test(arguments: [0, 1]) func writerReadsItsOwnValueDuringACanary(oldRelease: Int) async throws {
        try await withCanary(oldRelease: oldRelease) { _, old, new in
            for release in [old, new] {
                try await release.cache.set(1, "written")
                let stored = try await release.cache.getIfPresent(1)
                #expect(stored == "written")
            }
        }
    }

    @Test func instancesThatDisagreeOnOptionsStopAnnouncing() async throws {
        try await withPeers(4) { cluster in
            for (index, peer) in cluster.peers.enumerated() {
                var options = CacheOptions.strict
                options.version = .init("\(index / 2)")
                options.sourceLag = .seconds(1 + index % 2)
                _ = catalog.products(on: peer, release: index / 2, options: options)
            }
            try await cluster.waitForCaches(2)
            try await ClusterClock.sleep(for: .seconds(1))
            let caches = cluster.peers[0].engine.caches.all
            try await ClusterClock.sleep(for: .seconds(1))
            #expect(cluster.peers[0].engine.caches.all.elementsEqual(caches, by: ===))
        }
    }

    /// The two instances cannot hear each other's announcements, so only the voters can tell them of the other version.
    @Test(arguments: [0, 1], [false, true]) func removalReachesAVersionThatOnlyItsVotersKnow(oldRelease: Int, isByOld: Bool) async throws {
        try await withPeers(6) { cluster in
            let old = products(on: cluster.peers[0], release: oldRelease)
            try await cluster.settle()
            try cluster.peers[0].setLink(to: cluster.peers[1], isBlocked: true)
            let new = products(on: cluster.peers[1], release: 2)
            let reader = isByOld ? new : old
            let writer = isByOld ? old : new
            let unreachable = Set(cluster.peers.prefix(2).map(\.cluster.me))
            let routing = cluster.peers[0].cluster.routing
            let key = try #require(
                (0..<1_000).first { key in
                    let hash = reader.cache.untyped.descriptor.hash(key.keyBytes)
                    return unreachable.isDisjoint(with: routing.replicas(hash, copies: 3))
                }
            )
            try await PeerCacheTestSupport.eventually("the value is stored") {
                _ = try await reader.cache.get(key)
                return try await reader.cache.getIfPresent(key) != nil
            }

            catalog.raisePrice()
            try await writer.cache.remove(key)
            try await reader.cache.expect(key, reader.currentValue)
        }
    }

    @Test func removalThrowsIfAnotherVersionHasNoQuorum() async throws {
        try await withPeers(3) { cluster in
            let new = products(on: cluster.peers[0], release: 2)
            _ = catalog.products(on: cluster.peers[1], release: 1, options: .strict(copies: 3, readFrom: 2, ackedBy: 3).with(version: 1))
            try await cluster.waitForCaches(2)
            try await cluster.pause(cluster.peers[2])
            try await expectError(.indeterminate) { try await new.cache.remove(1) }
        }
    }

    @Test(arguments: [0, 1]) func deployFreesTheOldValuesAndARollbackLoadsThemAgain(oldRelease: Int) async throws {
        try await withCanary(oldRelease: oldRelease) { cluster, _, new in
            try await cluster.stop(cluster.peers[0])
            try await cluster.waitForCaches(1)
            try await PeerCacheTestSupport.eventually("only the new values remain") {
                cluster.peers.allSatisfy { $0.snapshot().entries == Catalog.keys.count }
            }
            try await new.expectCurrentValues()
            #expect(catalog.loadCount == 2 * Catalog.keys.count)

            catalog.raisePrice()
            try await new.cache.removeMany(Catalog.keys)
            try await products(on: cluster.peers[1], release: oldRelease).expectCurrentValues()
        }
    }

    @Test(arguments: [0, 3]) func observerRemovesFromAllVersions(release: Int) async throws {
        try await withCanary(oldRelease: 0) { cluster, old, new in
            try await cluster.withObserver { observer in
                catalog.raisePrice()
                try await products(on: observer, release: release).cache.remove(0)
                try await old.cache.expect(0, old.currentValue)
                try await new.cache.expect(0, new.currentValue)
            }
        }
    }

    /// The new release registers its cache only after it has ignored the announcements of the old name.
    @Test func invalidationsReachBothNamesOfARenamedCache() async throws {
        try await withPeers(4) { cluster in
            let old = cluster.peers.prefix(3).map { products(on: $0, release: 0) }[0]
            try await cluster.settle()
            var options = CacheOptions.strict
            options.replaces = "products"
            let new = catalog.products(on: cluster.peers[3], release: 2, name: "items", options: options)
            try await ClusterClock.sleep(for: .seconds(3))
            for release in [old, new] {
                try await old.expectCurrentValues()
                try await new.expectCurrentValues()
                catalog.raisePrice()
                for key in Catalog.keys {
                    try await release.cache.invalidateConfirmed(key)
                }
            }
            try await old.expectCurrentValues()
            try await new.expectCurrentValues()
        }
    }

    @Test func releaseCanMakeAFastCacheStrict() async throws {
        try await withPeers(3) { cluster in
            let old = catalog.products(on: cluster.peers[0], release: 1)
            let new = products(on: cluster.peers[1], release: 2)
            try await cluster.waitForCaches(2)
            for release in [old, new] {
                catalog.raisePrice()
                await release.cache.invalidate(Catalog.keys)
                try await old.expectCurrentValues()
                try await new.expectCurrentValues()
            }
        }
    }
}
