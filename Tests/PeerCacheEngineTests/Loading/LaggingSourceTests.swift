import PeerCacheCore
import PeerCacheStore
import PeerCacheTesting
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests caches whose loaders read from a database replica that lags. In a versioned cache, a row's text is its version.
@Suite(.simulated, .timeLimit(.minutes(3))) struct LaggingSourceTests {
    private typealias Strings = Cache<Int, String>
    private static let keys = 0..<8
    private static let versioned = ValueCodec<String>.utf8.versioned { UInt64($0) ?? 0 }
    private static let lag = Duration.seconds(20)

    enum Kind: CaseIterable {
        case primaryBackup
        case strict

        var options: CacheOptions { self == .strict ? .strict : CacheOptions.reloadable() }
    }

    enum Read: CaseIterable {
        case get
        case getMany
        case getOrLoad
    }

    enum Invalidation: CaseIterable {
        case key
        case confirmed
        case tag
        case all

        func run(in cache: Cache<Int, String>) async throws {
            switch self {
            case .key:
                await cache.invalidate(Array(keys))
            case .confirmed:
                try await cache.invalidateConfirmed(keys)
            case .tag:
                await cache.invalidate(tagged: "rows")
            case .all:
                try await cache.removeAll()
            }
        }
    }

    private let replica = Rows()
    private let builds = Rows()

    private func setReplica(to row: String?) {
        for key in Self.keys {
            replica.set(key, row)
        }
    }

    private func rows(_ peer: CachePeer, _ codec: ValueCodec<String>, _ options: CacheOptions) -> Strings {
        peer.cache("rows", key: Int.self, value: String.self, codec: codec, options: options) { key, _ in
            Loaded(replica.query(key), tags: ["rows"])
        }
    }

    private func summaries(_ peer: CachePeer, of rows: Strings, by read: Read) -> Strings {
        peer.cache("summaries", key: Int.self, value: String.self, options: .reloadable().with(dependsOn: [rows])) { key in
            _ = builds.query(key)
            switch read {
            case .get:
                return try await rows.get(key) ?? "none"
            case .getMany:
                return try await rows.getMany([key])[key] ?? "none"
            case .getOrLoad:
                return try await rows.getOrLoad(key) { replica.query(key) } ?? "none"
            }
        }
    }

    private func withRows(
        peers count: Int = 3,
        _ codec: ValueCodec<String>,
        _ options: CacheOptions = .reloadable(),
        _ body: (TestCluster, [Strings]) async throws -> Void
    ) async throws {
        try await withTestCluster(count, configure: { $0.minimumPeers = min(count, 2) }, prepare: { _ = rows($0, codec, options) }) {
            try await body($0, $0.peers.map { rows($0, codec, options) })
        }
    }

    private func expect(_ caches: [Strings], _ value: String?, sourceLocation: SourceLocation = #_sourceLocation) async throws {
        // Let invalidations reach the near caches.
        try await ClusterClock.sleep(for: .milliseconds(50))
        var found: Set<String?> = []
        for cache in caches {
            for key in Self.keys {
                found.insert(try await cache.get(key))
            }
        }
        #expect(found == [value], sourceLocation: sourceLocation)
    }

    private func remove(from cache: Strings, sourceVersion: UInt64) async throws {
        for key in Self.keys {
            try await cache.remove(key, sourceVersion: sourceVersion)
        }
    }

    // MARK: Source versions

    @Test(arguments: Kind.allCases, Read.allCases) func valueBuiltFromARefusedRowIsNotStored(kind: Kind, read: Read) async throws {
        try await withRows(Self.versioned, kind.options) { cluster, rows in
            let summaries = zip(cluster.peers, rows).map { self.summaries($0, of: $1, by: read) }
            try await cluster.settle()
            setReplica(to: "1")
            try await remove(from: rows[0], sourceVersion: 2)
            try await expect(summaries, "1")

            setReplica(to: "2")
            try await expect(summaries, "2")
            let before = builds.queries
            try await ClusterClock.sleep(for: .seconds(6))
            try await expect(summaries, "2")
            #expect(builds.queries == before)
        }
    }

    @Test(arguments: [1, 2], Read.allCases) func valueBuiltFromALaggingInsertExpires(peers: Int, read: Read) async throws {
        try await withTestCluster(peers) { cluster in
            let rows = cluster.peers.map { peer in
                peer.cache("rows", key: Int.self, value: String.self, codec: Self.versioned) { replica.query($0) }
            }
            let summaries = zip(cluster.peers, rows).map { self.summaries($0, of: $1, by: read) }
            try await cluster.settle()
            try await remove(from: rows[0], sourceVersion: 1)
            try await expect(summaries, "none")

            setReplica(to: "1")
            try await ClusterClock.sleep(for: .seconds(2))
            try await expect(summaries, "1")
        }
    }

    @Test(arguments: Kind.allCases, Invalidation.allCases)
    func invalidationKeepsTheKnownVersion(kind: Kind, invalidation: Invalidation) async throws {
        try await withRows(Self.versioned, kind.options) { _, rows in
            // The cache learns some versions from removals, and the others from loads.
            setReplica(to: "2")
            for key in Self.keys {
                if key.isMultiple(of: 2) {
                    try await rows[0].remove(key, sourceVersion: 2)
                } else {
                    try await rows[0].expect(key, "2")
                }
            }
            try await invalidation.run(in: rows[1])

            // The next loads read another replica, which lags by more than the default `sourceLag`.
            setReplica(to: "1")
            try await ClusterClock.sleep(for: .seconds(6))
            try await expect(rows, "1")
            setReplica(to: "2")
            try await ClusterClock.sleep(for: .seconds(2))
            try await expect(rows, "2")
        }
    }

    @Test(arguments: Kind.allCases) func lateWriteAfterAnInvalidationExpires(kind: Kind) async throws {
        try await withRows(Self.versioned, kind.options) { _, rows in
            setReplica(to: "2")
            for key in Self.keys {
                try await rows[0].set(key, "2")
                await rows[1].invalidate(key)
                try await rows[2].set(key, "1")
            }
            // These reads keep the writer's near-cache entries renewed.
            for _ in 0..<20 {
                _ = try await rows[2].getMany(Array(Self.keys))
                try await ClusterClock.sleep(for: .milliseconds(100))
            }
            try await expect(rows, "2")
        }
    }

    @Test func recreatedRowWithALowerVersionIsCached() async throws {
        try await withRows(peers: 2, Self.versioned) { cluster, rows in
            try await remove(from: rows[0], sourceVersion: 9)
            setReplica(to: "1")
            try await Invalidation.key.run(in: rows[1])
            try await expect(rows + rows, "1")
            #expect(replica.queries == Self.keys.count)

            cluster.clock.advance(by: .minutes(11))
            try await expect(rows, "1")
            let before = replica.queries
            cluster.clock.advance(by: .minutes(60))
            try await expect(rows, "1")
            #expect(replica.queries == before)
        }
    }

    @Test func lateVersionedRemovalDoesNotHideAnInvalidation() async throws {
        try await withRows(peers: 1, Self.versioned) { _, rows in
            setReplica(to: "2")
            try await Invalidation.key.run(in: rows[0])
            try await remove(from: rows[0], sourceVersion: 2)
            try await expect(rows, "2")

            setReplica(to: "3")
            try await ClusterClock.sleep(for: .seconds(5))
            try await expect(rows, "3")
        }
    }

    @Test func buildLoadsAnUnchangedMissingRowOnce() async throws {
        try await withTestCluster(2) { cluster in
            let summaries = cluster.peers.map { peer in
                let rows = peer.cache("rows", key: Int.self, value: String.self, codec: Self.versioned) { replica.query($0) }
                return self.summaries(peer, of: rows, by: .getMany)
            }
            try await cluster.settle()
            try await expect(summaries, "none")
            #expect(replica.queries == Self.keys.count)
        }
    }

    // MARK: Source lag

    @Test(arguments: [true, false]) func buildThatEndsAfterTheLagExpires(isVersioned: Bool) async throws {
        let options = CacheOptions.reloadable().with(staleFor: .minutes(10), sourceLag: isVersioned ? nil : .seconds(5))
        try await withRows(peers: 1, isVersioned ? Self.versioned : .utf8, options) { cluster, rows in
            let summaries = summaries(cluster.peers[0], of: rows[0], by: .get)
            await rows[0].invalidate(0)
            try await ClusterClock.sleep(for: .seconds(3))
            let built = try await summaries.getOrLoad(0) {
                try await rows[0].getOrLoad(0) {
                    try await ClusterClock.sleep(for: .seconds(3))
                    return "1"
                }
            }
            #expect(built == "1")

            setReplica(to: "2")
            try await ClusterClock.sleep(for: .seconds(2))
            try await expect([summaries], "2")
        }
    }

    @Test(arguments: Kind.allCases, Invalidation.allCases)
    func valueLoadedWithinTheLagExpires(kind: Kind, invalidation: Invalidation) async throws {
        var options = kind.options
        options.sourceLag = .seconds(5)
        try await withRows(.utf8, options) { cluster, rows in
            let summaries = zip(cluster.peers, rows).map { self.summaries($0, of: $1, by: .getOrLoad) }
            try await cluster.settle()
            setReplica(to: "old")
            try await expect(rows + summaries, "old")
            try await ClusterClock.sleep(for: .seconds(6))
            try await invalidation.run(in: rows[0])
            try await expect(rows + summaries, "old")
            #expect(replica.queries == 2 * Self.keys.count)

            setReplica(to: "new")
            try await ClusterClock.sleep(for: .milliseconds(5500))
            try await expect(rows + summaries, "new")
            try await ClusterClock.sleep(for: .seconds(6))
            try await expect(rows + summaries, "new")
            #expect(replica.queries == 3 * Self.keys.count)
        }
    }

    @Test func lagDoesNotApplyUnlessItIsSet() async throws {
        try await withRows(peers: 1, .utf8) { _, rows in
            setReplica(to: "row")
            try await Invalidation.key.run(in: rows[0])
            try await expect(rows, "row")
            try await ClusterClock.sleep(for: .seconds(6))
            try await expect(rows, "row")
            #expect(replica.queries == Self.keys.count)
        }
    }

    @Test(arguments: [true, false]) func lagOutlastsTheEvictionOfAnEntry(evictsValue: Bool) async throws {
        try await withRows(peers: 1, .utf8, .reloadable().with(nearFor: .zero, absentFor: .minutes(10), sourceLag: Self.lag)) {
            cluster,
            rows in
            try await Invalidation.key.run(in: rows[0])
            if evictsValue {
                try await expect(rows, nil)
            }
            let cache = rows[0].untyped.descriptor
            for key in Self.keys {
                let isDropped = cache.key(key.keyBytes).withView { cluster.peers[0].engine.store.drop(cache.id($0.hash), $0.bytes.bytes) }
                #expect(isDropped)
            }
            try await expect(rows, nil)

            setReplica(to: "new")
            try await ClusterClock.sleep(for: Self.lag)
            try await expect(rows, "new")
        }
    }

    @Test(arguments: [true, false], Invalidation.allCases)
    func lagOutlastsADeploy(isVersioned: Bool, invalidation: Invalidation) async throws {
        let codec = isVersioned ? Self.versioned : .utf8
        let options = CacheOptions.reloadable().with(sourceLag: Self.lag)
        try await withRows(peers: 1, codec, options) { cluster, old in
            setReplica(to: "1")
            try await invalidation.run(in: old[0])
            let new = rows(try await cluster.join(), codec, options)
            try await cluster.stop(cluster.peers[0])
            try await expect([new], "1")

            setReplica(to: "2")
            try await ClusterClock.sleep(for: Self.lag)
            try await expect([new], "2")
        }
    }

    @Test func lagAppliesOnAnOwnerThatHasNotRegisteredTheCache() async throws {
        try await withTestCluster(3) { cluster in
            let rows = rows(cluster.peers[0], .utf8, .reloadable().with(sourceLag: .seconds(2)))
            try await cluster.settle()
            setReplica(to: "old")
            try await Invalidation.key.run(in: rows)
            try await expect([rows], "old")

            setReplica(to: "new")
            try await ClusterClock.sleep(for: .seconds(2))
            try await expect([rows], "new")
        }
    }

    @Test func valueWithATTLBelowTheLagIsRefreshed() async throws {
        let options = CacheOptions.reloadable(ttl: .seconds(4)).with(nearFor: .zero, refreshAt: 0.2, sourceLag: Self.lag)
        try await withRows(peers: 1, .utf8, options) { _, rows in
            setReplica(to: "old")
            try await expect(rows, "old")
            setReplica(to: "new")
            try await ClusterClock.sleep(for: .seconds(3))
            try await expect(rows, "old")
            try await expect(rows, "new")
        }
    }
}
