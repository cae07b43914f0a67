import PeerCacheTestTools
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Tests that a replica reads its own store, and what those reads cost and count for. All durations are virtual.
@Suite(.simulated, .timeLimit(.minutes(3))) struct ReplicaReadTests {
    @Test(arguments: [CacheOptions.reloadable(), .cacheOnly()]) func replicaServesEveryKindOfRead(options: CacheOptions) async throws {
        try await withCluster(of: 2) { peers in
            let cluster = try await ReplicaCluster(peers, options: options)
            try await cluster.warmUp()
            let keys = cluster.keys
            #expect(try await cluster.replica.get(keys[0]) == "old")
            #expect(try await cluster.replica.getOrLoad(keys[1]) { "loaded" } == "old")
            #expect(try await cluster.replica.getMany(keys[2...]).count == keys.count - 2)
            #expect(cluster.remoteReadCount == 0)
            #expect(peers[1].snapshot().caches["rows"]?.ownHits == UInt64(keys.count))
        }
    }

    @Test func replicaServesSessions() async throws {
        try await withCluster(of: 2) { peers in
            let stores = peers.map { SessionStore($0, options: .sessions(ttl: .hours(1))) }
            var ids: [String] = []
            for user in 0..<100 {
                ids.append(try await stores[0].logIn(user, user: "\(user)"))
            }
            for (user, id) in ids.enumerated() {
                #expect(try await stores[1].get(id, as: Int.self) == user)
                try await ClusterClock.sleep(for: .milliseconds(20))
            }
            let counts = try #require(peers[1].snapshot().caches["sessions"])
            #expect(counts.peerHits < 25, "without its copies, the replica would ask for about 100 entries")

            for id in ids {
                try await stores[0].remove(id)
                #expect(try await stores[1].get(id, as: Int.self) == nil)
            }
        }
    }

    @Test func replicaThatLacksTheKeyAsksTheOwner() async throws {
        try await withCluster(of: 2) { peers in
            let cluster = try await ReplicaCluster(peers, options: .reloadable())
            try await cluster.warmUp()
            let untyped = cluster.owner.untyped
            let key = untyped.descriptor.key(cluster.key.keyBytes)
            untyped.replicaWriter.dropCopies(of: key, below: untyped.entries.knownStamp(key).successor, at: [peers[1].cluster.me])
            try await eventually("the replica has dropped its copy") { cluster.ownCopy(of: cluster.key) == nil }
            try await cluster.replica.expect(cluster.key, "old")
            #expect(cluster.remoteReadCount == 1)
        }
    }

    @Test func cacheWithoutANearCacheAlwaysAsksTheOwner() async throws {
        try await withCluster(of: 2) { peers in
            let cluster = try await ReplicaCluster(peers, options: .reloadable().with(nearFor: .zero))
            for key in cluster.keys {
                try await cluster.replica.expect(key, "old")
                try await ClusterClock.sleep(for: .milliseconds(100))
            }
            #expect(cluster.remoteReadCount == UInt64(cluster.keys.count))
        }
    }

    @Test func replicaWithOtherCopiesAsksTheOwner() async throws {
        try await withCluster(of: 2) { peers in
            let cluster = try await ReplicaCluster(peers) { peer in
                peer.cache("rows", key: Int.self, value: String.self, options: .reloadable().with(copies: peer === peers[0] ? 3 : 2))
            }
            for _ in 0..<20 {
                #expect(cluster.ownCopy(of: cluster.key) == nil)
                try await ClusterClock.sleep(for: .milliseconds(100))
            }
        }
    }

    // MARK: The cost for writes

    /// The third peer confirms the writes, and the second one is cut off.
    @Test(arguments: [false, true]) func unreadReplicaDelaysNoWrite(wasReadEarlier: Bool) async throws {
        try await withCluster(of: 3) { peers in
            let cluster = try await ReplicaCluster(peers, options: .cacheOnly())
            if wasReadEarlier {
                try await cluster.warmUp()
                // The replica goes on renewing, but only for a near-cache entry of another cache.
                let others = peers.map { $0.cache("other", key: Int.self, value: Int.self, options: .reloadable().with(copies: 1)) }
                let key = try #require((0..<100).first { peers[0].cluster.routing.isOwned(others[0].untyped.descriptor.hash($0.keyBytes)) })
                try await others[0].set(key, 1)
                for _ in 0..<250 {
                    _ = try await others[1].get(key)
                    try await ClusterClock.sleep(for: .milliseconds(100))
                }
            }
            try cluster.setLink(isBlocked: true)
            let duration = try await NearCluster.duration { try await cluster.owner.set(cluster.key, "new") }
            #expect(duration < .milliseconds(10))
            #expect(cluster.owner.untyped.nearCache.subscribers.isEmpty)
            try cluster.setLink(isBlocked: false)
        }
    }

    @Test func longNearForDoesNotProlongASubscription() async throws {
        try await withCluster(of: 3) { peers in
            let cluster = try await ReplicaCluster(peers, options: .reloadable().with(copies: 3, nearFor: .hours(1)))
            try await cluster.warmUp()
            try await ClusterClock.sleep(for: .seconds(12))
            try cluster.setLink(isBlocked: true)
            let duration = try await NearCluster.duration { try await cluster.owner.set(cluster.key, "new") }
            #expect(duration < .milliseconds(10))
            #expect(cluster.owner.untyped.nearCache.subscribers.isEmpty)
            #expect(cluster.ownCopy(of: cluster.key) == nil)
            try cluster.setLink(isBlocked: false)
        }
    }

    // MARK: What the reads count for

    @Test func readsTriggerRefreshes() async throws {
        let rows = Rows()
        try await withCluster(of: 2) { peers in
            let cluster = try await ReplicaCluster(peers) { peer in
                peer.cache("rows", key: Int.self, value: String.self, options: .reloadable(ttl: .seconds(6)).with(refreshAt: 0.5)) {
                    rows.query($0)
                }
            }
            rows.set(cluster.key, "row")
            try await cluster.owner.remove(cluster.key)
            try await cluster.owner.expect(cluster.key, "row")
            try await cluster.warmUp()
            for _ in 0..<100 {
                _ = cluster.ownCopy(of: cluster.key)
                try await ClusterClock.sleep(for: .milliseconds(100))
            }
            #expect(rows.queries >= 3)
            try await eventually("the replica has the refreshed value") { cluster.ownCopy(of: cluster.key) == "row" }
        }
    }

    @Test func readsProtectAValueFromEvictionAtTheOwner() async throws {
        try await withCluster(
            of: 2,
            configure: {
                $0.memory = .megabytes(2)
                $0.eviction = .lru
            }
        ) { peers in
            let cluster = try await ReplicaCluster(peers, options: .reloadable())
            try await cluster.warmUp()
            // The writes replace the stores' contents about every five seconds.
            for filler in 10_000..<10_240 {
                try await cluster.owner.set(filler, String(repeating: "x", count: 15_000))
                _ = cluster.ownCopy(of: cluster.key)
                try await ClusterClock.sleep(for: .milliseconds(50))
            }
            #expect(cluster.isStored(cluster.key, on: 0))
            #expect(!cluster.isStored(cluster.keys[1], on: 0))
        }
    }

    @Test func replicaDropsACopyThatTheOwnerHasEvicted() async throws {
        try await withCluster(of: 2) { peers in
            let cluster = try await ReplicaCluster(peers, options: .reloadable())
            try await cluster.warmUp()
            let untyped = cluster.owner.untyped
            let key = untyped.descriptor.key(cluster.key.keyBytes)
            let stamp = untyped.entries.knownStamp(key)
            _ = key.withView { untyped.entries.store.drop(untyped.descriptor.id(key.hash), $0.bytes.bytes, below: stamp.successor) }
            try #require(!cluster.isStored(cluster.key, on: 0))

            #expect(cluster.ownCopy(of: cluster.key) == "old")
            try await ClusterClock.sleep(for: .milliseconds(500))
            #expect(!cluster.isStored(cluster.key, on: 1))
        }
    }

    @Test func readsMakeAKeyACandidateForAudits() async throws {
        try await withCluster(of: 2) { peers in
            let options = CacheOptions.reloadable().with(audit: .every(.seconds(1), grace: .milliseconds(100)))
            let cluster = try await ReplicaCluster(peers) { peer in
                peer.cache("rows", key: Int.self, value: String.self, options: options) { _ in "new" }
            }
            try await cluster.warmUp()
            try await eventually("an audit has found the stale value") { cluster.ownCopy(of: cluster.key) != "old" }
            try await cluster.owner.expect(cluster.key, "new")
            try await cluster.owner.expect(cluster.keys[1], "old")
        }
    }

    /// A copy can be older than a change that is still running, and a derived value would keep it after that change.
    @Test func loaderReadsItsInputsAtTheOwner() async throws {
        try await withCluster(of: 2) { peers in
            let cluster = try await ReplicaCluster(peers, options: .reloadable())
            let pages = zip(peers, cluster.caches).map { peer, rows in
                peer.cache("pages", key: Int.self, value: String.self, options: .reloadable().with(dependsOn: [rows])) { _ in
                    try await rows.get(cluster.key)
                }
            }
            let page = try #require((0..<100).first { peers[1].cluster.routing.isOwned(pages[1].untyped.descriptor.hash($0.keyBytes)) })
            try await cluster.warmUp()
            try await pages[1].expect(page, "old")
            #expect(cluster.remoteReadCount == 1)
            try await cluster.owner.set(cluster.key, "new")
            try await pages[1].expect(page, "new")
        }
    }
}
