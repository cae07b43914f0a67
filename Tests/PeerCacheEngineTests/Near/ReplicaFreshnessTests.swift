import PeerCacheTestTools
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
@testable import PeerCacheTransport

/// Tests that a replica does not read an outdated copy. All durations are virtual.
@Suite(.simulated, .timeLimit(.minutes(3))) struct ReplicaFreshnessTests {
    enum Change: CaseIterable {
        case set
        case setLargeValue
        case update
        case touch
        case remove
        case setMany
        case removeMany
        case removeTag
        case removeAll

        func apply(to key: Int, in cache: Cache<Int, String>) async throws {
            switch self {
            case .set:
                try await cache.set(key, "new")
            case .setLargeValue:
                try await cache.set(key, String(repeating: "x", count: 600_000))
            case .update:
                try await cache.update(key) { $0 = "new" }
            case .touch:
                try await cache.touch(key, ttl: .zero)
            case .remove:
                try await cache.remove(key)
            case .setMany:
                try await cache.setMany([key: "new"])
            case .removeMany:
                try await cache.removeMany([key])
            case .removeTag:
                try await cache.removeAll(tagged: "tag")
            case .removeAll:
                try await cache.removeAll()
            }
        }
    }

    /// With the default options, a change returns before it has been replicated.
    @Test(arguments: Change.allCases, 0..<3) func copyIsNotReadAfterAChangeHasReturned(change: Change, writer: Int) async throws {
        try await withCluster(of: 3) { peers in
            let cluster = try await ReplicaCluster(peers, options: .reloadable())
            try await cluster.warmUp()
            #expect(cluster.ownCopy(of: cluster.key) == "old")
            try await change.apply(to: cluster.key, in: cluster.caches[writer])
            #expect(cluster.ownCopy(of: cluster.key) != "old")
        }
    }

    @Test func copyIsReadAgainOnceTheChangeHasArrived() async throws {
        try await withCluster(of: 2) { peers in
            let cluster = try await ReplicaCluster(peers, options: .reloadable())
            try await cluster.warmUp()
            try await cluster.owner.set(cluster.key, "new")
            try await ClusterClock.sleep(for: .milliseconds(10))
            #expect(cluster.ownCopy(of: cluster.key) == "new")
        }
    }

    /// A large value can arrive long after its invalidation. This test simulates that by starting a write without sending it.
    @Test func copyIsNotReadWhileAWriteIsInFlight() async throws {
        try await withCluster(of: 2) { peers in
            let cluster = try await ReplicaCluster(peers, options: .reloadable())
            try await cluster.warmUp()
            let untyped = cluster.owner.untyped
            let replication = untyped.owner.writes.replication
            let bufferIndex = replication.beginWrite()
            let key = untyped.descriptor.key(cluster.key.keyBytes)
            untyped.nearCache.invalidateNearEntries(of: key, below: peers[0].cluster.makeStamp(above: .zero))
            for _ in 0..<20 {
                try await ClusterClock.sleep(for: .milliseconds(100))
                #expect(cluster.ownCopy(of: cluster.key) == nil)
            }
            replication.endWrite(bufferIndex)
            try await eventually("the block has ended") { cluster.ownCopy(of: cluster.key) != nil }
        }
    }

    @Test(arguments: [CacheOptions.reloadable(), .cacheOnly()]) func nearEntryOfACopyIsInvalidated(options: CacheOptions) async throws {
        try await withCluster(of: 3) { peers in
            let cluster = try await ReplicaCluster(peers, options: options)
            try await cluster.warmUp()
            try await cluster.replica.expect(cluster.key, "old")
            try await eventually("the entry is validated") { cluster.replica.nearValue(cluster.key) == "old" }
            #expect(cluster.remoteReadCount == 0)
            try await cluster.caches[2].set(cluster.key, "new")
            #expect(cluster.replica.nearValue(cluster.key) == nil)
        }
    }

    @Test func changeOutlastsThePermitOfACutOffReplicaOnce() async throws {
        try await withCluster(of: 3) { peers in
            let cluster = try await ReplicaCluster(peers, options: .cacheOnly())
            try await cluster.warmUp()
            try cluster.setLink(isBlocked: true)
            #expect(cluster.ownCopy(of: cluster.key) == "old")
            let first = try await NearCluster.duration { try await cluster.owner.remove(cluster.key) }
            #expect(cluster.ownCopy(of: cluster.key) == nil)
            #expect(first < .milliseconds(500))

            let second = try await NearCluster.duration { try await cluster.owner.remove(cluster.keys[1]) }
            #expect(cluster.ownCopy(of: cluster.keys[1]) == nil)
            #expect(second < .milliseconds(10))
            try cluster.setLink(isBlocked: false)
        }
    }

    @Test func cutOffReplicaStopsReadingWithinNearFor() async throws {
        try await withCluster(of: 3) { peers in
            let cluster = try await ReplicaCluster(peers, options: .reloadable().with(nearFor: .milliseconds(600)))
            try await cluster.warmUp()
            try cluster.setLink(isBlocked: true)
            try await ClusterClock.sleep(for: .milliseconds(300))
            // The near-cache entry must not get a lifetime of its own.
            try await cluster.replica.expect(cluster.key, "old")
            try await ClusterClock.sleep(for: .milliseconds(300))
            #expect(cluster.ownCopy(of: cluster.key) == nil)
            #expect(cluster.replica.nearValue(cluster.key) == nil)
            try cluster.setLink(isBlocked: false)
        }
    }

    @Test(arguments: [CacheOptions.reloadable(), .cacheOnly()]) func replicaThatHasMissedAWriteAsksTheOwner(
        options: CacheOptions
    ) async throws {
        try await withCluster(of: 3) { peers in
            let cluster = try await ReplicaCluster(peers, options: options)
            try await cluster.warmUp()
            try cluster.setLink(isBlocked: true)
            try await cluster.owner.set(cluster.key, "new")
            peers[0].cluster.directory.connection(to: peers[1].cluster.me)?.closeAsTimedOut()
            try await ClusterClock.sleep(for: .seconds(1))
            try cluster.setLink(isBlocked: false)
            for _ in 0..<1_000 {
                #expect(cluster.ownCopy(of: cluster.key) != "old")
                try await ClusterClock.sleep(for: .milliseconds(5))
            }
            try await eventually("the replica has caught up") { cluster.ownCopy(of: cluster.key) == "new" }
        }
    }

    /// A deploy that raises `limits.valueBytesMax` or `memory` gives the owner a higher limit than its replica. The second size needs chunks.
    @Test(arguments: [10_000, 600_000], [CacheOptions.reloadable(), .cacheOnly()])
    func copyIsNotReadAfterAWriteAboveTheReplicasLimit(byteCount: Int, options: CacheOptions) async throws {
        let peerCount = Lock(0)
        let limitSecondPeer: @Sendable (inout CachePeerConfiguration) -> Void = { configuration in
            let position = peerCount.withLock { count in
                count += 1
                return count
            }
            if position == 2 {
                configuration.limits.valueBytesMax = 1_000
            }
        }
        try await withCluster(of: 3, configure: limitSecondPeer) { peers in
            try #require(peers[1].valueBytesMax == 1_000)
            let cluster = try await ReplicaCluster(peers, options: options)
            try await cluster.warmUp()
            // The owner asks for no acknowledgement of another peer's small write, so the replica cannot report a refusal.
            try await cluster.caches[2].set(cluster.key, String(repeating: "x", count: byteCount))
            var staleCount = 0
            for _ in 0..<500 {
                staleCount += cluster.ownCopy(of: cluster.key) == "old" ? 1 : 0
                _ = cluster.ownCopy(of: cluster.keys[1])
                try await ClusterClock.sleep(for: .milliseconds(10))
            }
            #expect(staleCount == 0)

            let untyped = cluster.replica.untyped
            let slot = untyped.descriptor.key(cluster.key.keyBytes).slot
            try await eventually("the replica is in sync again") { untyped.owner.replicator.isInSync(slot) }
            #expect(cluster.ownCopy(of: cluster.key) != "old")
        }
    }

    /// The replica does not hear from the caller, and it has never been a reader of the owner.
    @Test(arguments: [false, true]) func copyIsNotReadAfterAMissedBulkRemoval(byTag: Bool) async throws {
        try await withCluster(of: 3) { peers in
            let cluster = try await ReplicaCluster(peers, options: .reloadable())
            try peers[2].setLink(to: peers[1], isBlocked: true)
            if byTag {
                await cluster.caches[2].invalidate(tagged: "tag")
            } else {
                await cluster.caches[2].invalidateAll()
            }
            for _ in 0..<50 {
                #expect(cluster.ownCopy(of: cluster.key) == nil)
                try await ClusterClock.sleep(for: .milliseconds(10))
            }
            try peers[2].setLink(to: peers[1], isBlocked: false)
        }
    }

    @Test(arguments: [CacheOptions.reloadable(), .cacheOnly()]) func noCopyIsStaleWhileAnOwnerLeaves(options: CacheOptions) async throws {
        try await withCluster(of: 4) { peers in
            let cluster = try await ReplicaCluster(peers, options: options)
            try await cluster.warmUp()
            async let leaving: Void = peers[0].stop()
            var hitCount = 0
            for round in 0..<400 {
                let key = cluster.keys[round % cluster.keys.count]
                try await cluster.caches[2].set(key, "\(round)")
                for copy in (1..<4).compactMap({ cluster.ownCopy(of: key, on: $0) }) {
                    #expect(copy == "\(round)")
                    hitCount += 1
                }
                try await ClusterClock.sleep(for: .milliseconds(10))
            }
            #expect(hitCount > 0)
            await leaving
        }
    }
}
