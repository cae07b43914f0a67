@testable import PeerCache
@testable import PeerCacheEngine
import PeerCacheStore
import PeerCacheTesting
import Synchronization
import Testing
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests `invalidate` while owners are unresponsive.
@Suite(.simulated, .timeLimit(.minutes(3))) struct InvalidateTests {
    private static let keys = Array(0..<60)

    /// Returns a cache on each peer. The loader returns the value of `database` for every key.
    private func caches(_ cluster: TestCluster, _ database: Row) -> [Cache<Int, String>] {
        cluster.peers.map { $0.cache("c", key: Int.self, value: String.self) { _ in database.value } }
    }

    private final class Row: Sendable {
        private let state = Mutex("old")

        var value: String {
            get { state.withLock(\.self) }
            set { state.withLock { $0 = newValue } }
        }
    }

    @Test func invalidateRetriesUntilOwnerAcknowledges() async throws {
        let database = Row()
        try await withTestCluster(3, configure: { $0.requestTimeout = .milliseconds(300) }) { cluster in
            let caches = caches(cluster, database)
            try await cluster.settle()
            for cache in caches {
                #expect(try await cache.getMany(Self.keys).count == Self.keys.count)
            }
            try await cluster.pause(cluster.peers[2])
            database.value = "new"
            await caches[0].invalidate(Self.keys)
            #expect(cluster.peers[0].engine.pendingRemovals.pendingCount > 0, "the test needs a pending invalidation")
            for key in Self.keys {
                let value = try await caches[0].get(key)
                #expect(value == "new", "key \(key)")
                #expect(caches[0].peek(key) != "old", "key \(key)")
            }
            #expect(Set(try await caches[0].getMany(Self.keys).values) == ["new"])
            try await cluster.resume(cluster.peers[2])
            try await eventually("all owners have acknowledged") { cluster.peers[0].engine.pendingRemovals.isIdle }
            for cache in caches {
                for key in Self.keys {
                    try await eventually("key \(key)") { try await cache.get(key) == "new" }
                }
            }
        }
    }

    /// The key's replica is either the caller or another peer.
    @Test(arguments: [0, 1]) func invalidateClearsHealthyReplicaOfSlowOwner(replicaIndex: Int) async throws {
        let database = Row()
        try await withTestCluster(3, configure: { $0.failureDetection = .standard }) { cluster in
            let peers = cluster.peers
            let caches = peers.map { peer in
                peer.cache("c", key: Int.self, value: String.self, options: .reloadable().with(nearFor: .zero)) { _ in database.value }
            }
            try await cluster.settle()
            let replica = caches[replicaIndex].untyped
            let replicas = [peers[2].cluster.me, replica.cluster.me]
            let ids = (0..<500).filter { replica.cluster.routing.replicas(replica.descriptor.hash($0.keyBytes), copies: 2) == replicas }
            let id = try #require(ids.first)
            let key = replica.descriptor.key(id.keyBytes)
            try await caches[0].expect(id, "old")
            try await eventually("the replica has the value") { replica.entries.storedValue(key) != nil }

            try await cluster.pause(peers[2])
            database.value = "new"
            try await caches[1].expect(id, "old")
            await caches[0].invalidate(id)
            #expect(replica.entries.storedValue(key) == nil)
            #expect(!peers[0].engine.pendingRemovals.isIdle, "the owner still needs the removal")
            try await caches[1].expect(id, "new")

            try await cluster.resume(peers[2])
            try await eventually("the owner has acknowledged") { peers[0].engine.pendingRemovals.isIdle }
            try await caches[2].expect(id, "new")
        }
    }

    @Test func tagInvalidationRetriesUntilMembersAcknowledge() async throws {
        let database = Row()
        try await withTestCluster(3, configure: { $0.requestTimeout = .milliseconds(300) }) { cluster in
            let caches = caches(cluster, database)
            try await cluster.settle()
            for key in Self.keys {
                try await caches[0].set(key, "old", tags: ["all"])
            }
            try await cluster.pause(cluster.peers[2])
            database.value = "new"
            await caches[0].invalidate(tagged: "all")
            #expect(cluster.peers[0].engine.pendingRemovals.pendingCount == 1)
            try await cluster.resume(cluster.peers[2])
            try await eventually("all members have acknowledged") { cluster.peers[0].engine.pendingRemovals.isIdle }
            for cache in caches {
                for key in Self.keys {
                    try await eventually("key \(key)") { try await cache.get(key) == "new" }
                }
            }
        }
    }

    /// If there are too many pending keys to track individually, the whole cache is cleared.
    @Test func tooManyPendingKeysClearTheCache() async throws {
        try await withTestCluster(1) { cluster in
            let cache = cluster.peers[0].cache("c", key: Int.self, value: String.self, options: .reloadable())
            let untyped = cache.untyped
            try await cache.set(1, "old")
            let invalidations = PendingRemovals(
                cluster: untyped.cluster,
                caches: untyped.owner.replicator.caches,
                bytesMax: 10_000
            )
            for key in 0..<1_000 {
                invalidations.enqueue(.key(OwnedKey(untyped.descriptor.key(key.keyBytes), of: untyped.descriptor)))
            }
            #expect(invalidations.pendingCount < 100)
            #expect(invalidations.covers(untyped.descriptor.key(1.keyBytes), of: untyped.descriptor))
            let retrier = RemovalRetrier(
                cluster: untyped.cluster,
                caches: untyped.owner.replicator.caches,
                lease: untyped.owner.replicator.lease,
                pendingRemovals: invalidations
            )
            #expect(await retrier.drain(within: .seconds(20)))
            #expect(try await cache.get(1) == nil)
        }
    }

    @Test func tooManyPendingKeysOfAnotherCacheDoNotClearACacheOnlyCache() async throws {
        try await withTestCluster(1) { cluster in
            let rows = cluster.peers[0].cache("rows", key: Int.self, value: String.self, options: .reloadable()).untyped
            let carts = cluster.peers[0].cache("carts", key: Int.self, value: String.self, options: .cacheOnly())
            try await carts.set(1, "invalidated")
            try await carts.set(2, "kept")
            let replicator = rows.owner.replicator
            let invalidations = PendingRemovals(cluster: rows.cluster, caches: replicator.caches, bytesMax: 10_000)
            invalidations.enqueue(.key(OwnedKey(carts.untyped.descriptor.key(1.keyBytes), of: carts.untyped.descriptor)))
            for key in 0..<1_000 {
                invalidations.enqueue(.key(OwnedKey(rows.descriptor.key(key.keyBytes), of: rows.descriptor)))
            }
            #expect(invalidations.pendingCount == 2)
            let retrier = RemovalRetrier(
                cluster: rows.cluster,
                caches: replicator.caches,
                lease: replicator.lease,
                pendingRemovals: invalidations
            )
            #expect(await retrier.drain(within: .seconds(20)))
            #expect(try await carts.get(1) == nil)
            #expect(try await carts.get(2) == "kept")
        }
    }

    @Test func retryQueueStaysBoundedIfWritesDiscardInvalidations() async throws {
        try await withTestCluster(1) { cluster in
            let cache = cluster.peers[0].cache("c", key: Int.self, value: String.self, options: .reloadable())
            let untyped = cache.untyped
            try await cache.set(1, "old")
            let invalidations = PendingRemovals(
                cluster: untyped.cluster,
                caches: untyped.owner.replicator.caches,
                bytesMax: 10_000
            )
            invalidations.enqueue(.key(OwnedKey(untyped.descriptor.key(1.keyBytes), of: untyped.descriptor)))
            let rewritten = untyped.descriptor.key(2.keyBytes)
            for _ in 0..<1_000 {
                invalidations.enqueue(.key(OwnedKey(rewritten, of: untyped.descriptor)))
                invalidations.discard(rewritten, of: untyped.descriptor, upTo: invalidations.sequenceNumber)
            }
            #expect(invalidations.queueLength < 10)
            let retrier = RemovalRetrier(
                cluster: untyped.cluster,
                caches: untyped.owner.replicator.caches,
                lease: untyped.owner.replicator.lease,
                pendingRemovals: invalidations
            )
            #expect(await retrier.drain(within: .seconds(20)))
            #expect(try await cache.get(1) == nil)
        }
    }

    /// In a versioned cache, a removal without a source version leaves no tombstone. The replica raises its eviction watermark instead. The
    /// replica's response must still count as an acknowledgement of the removal.
    @Test func invalidateIsAcknowledgedInVersionedCache() async throws {
        try await withTestCluster(3) { cluster in
            let codec = ValueCodec<[UInt8]>.json.versioned { _ in 1 }
            let caches = cluster.peers.map {
                $0.cache("c", key: Int.self, value: [UInt8].self, codec: codec, options: .cacheOnly())
            }
            try await cluster.settle()
            for key in 0..<20 {
                try await caches[0].set(key, [1])
            }
            await caches[0].invalidate(Array(0..<20))
            #expect(cluster.peers[0].engine.pendingRemovals.isIdle)
            for cache in caches {
                let found = try await cache.getMany(0..<20)
                #expect(found.isEmpty)
            }
        }
    }

    /// A key is invalidated a second time while a retry or a write for that key is running. The second invalidation must stay pending when
    /// the running operation ends.
    @Test func laterInvalidationStaysPending() async throws {
        try await withTestCluster(1) { cluster in
            let cache = cluster.peers[0].cache("c", key: Int.self, value: String.self, options: .reloadable())
            let untyped = cache.untyped
            let key = untyped.descriptor.key(1.keyBytes)
            let invalidations = PendingRemovals(
                cluster: untyped.cluster,
                caches: untyped.owner.replicator.caches,
                bytesMax: 10_000
            )
            invalidations.enqueue(.key(OwnedKey(key, of: untyped.descriptor)))
            let mark = invalidations.sequenceNumber
            invalidations.enqueue(.key(OwnedKey(key, of: untyped.descriptor)))
            invalidations.discard(key, of: untyped.descriptor, upTo: mark)
            #expect(invalidations.covers(key, of: untyped.descriptor))
            invalidations.discard(key, of: untyped.descriptor, upTo: invalidations.sequenceNumber)
            #expect(invalidations.isIdle)
        }
    }
}
