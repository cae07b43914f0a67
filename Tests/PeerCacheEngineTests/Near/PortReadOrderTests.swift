import NIOCore
import PeerCacheTestTools
import PeerCacheTestTraits
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
@testable import PeerCacheTransport

/// Tests that the reads of the Redis port never go backwards, although replicas read their own copies. All durations are virtual.
@Suite(.simulated, .timeLimit(.minutes(3))) struct PortReadOrderTests {
    /// The ways in which the port reads a key.
    enum Read: CaseIterable {
        case single
        case batch
        case synchronous
        case locked

        func value(of key: [UInt8], in cache: ByteCache) async throws -> ByteBuffer? {
            switch self {
            case .single:
                return try await cache.get(key, freshness: .allWrites)?.value
            case .batch:
                return try await cache.getMany([key], freshness: .allWrites)[0]
            case .synchronous:
                var value: ByteBuffer?
                let isPresent = cache.getNow(key) { value = ByteBuffer(bytes: $0) }
                guard isPresent == nil else { return value }
                return try await Read.single.value(of: key, in: cache)
            case .locked:
                let deadline = ClusterClock.monotonicNow + .seconds(2)
                let locked = try await LockedKeys.retrying { try await cache.lock([key], .read, valueBytesMax: .max, until: deadline) }
                locked?.release()
                return locked?.entries[key]?.cached?.value
            }
        }
    }

    enum Change: CaseIterable {
        case set
        case setLargeValue
        case remove
        case removeAll

        var result: ByteBuffer? {
            switch self {
            case .set:
                ByteBuffer(string: "new")
            case .setLargeValue:
                ByteBuffer(repeating: 1, count: 300_000)
            case .remove, .removeAll:
                nil
            }
        }

        func apply(to key: [UInt8], in cache: ByteCache) async throws {
            if let result {
                try await cache.set(key, result, ttl: nil)
            } else if self == .remove {
                try await cache.remove(key)
            } else {
                try await cache.removeAll()
            }
        }
    }

    /// One database on three peers, and a key that the first peer owns and the second one stores too.
    private struct Database: Sendable {
        static let oldValue = ByteBuffer(string: "old")

        let peers: [CachePeer]
        let caches: [ByteCache]
        let key: [UInt8]

        var owner: ByteCache { caches[0] }
        var replica: ByteCache { caches[1] }

        init(_ peers: [CachePeer], copies: Int, ttl: Duration? = nil) async throws {
            self.peers = peers
            var options = CacheOptions.bestEffort()
            options.copies = copies
            caches = peers.map { ByteCache($0, "database", options: options) }
            try await eventually("all peers are ready") { peers.allSatisfy(\.readiness.isReady) }

            let routing = peers[0].cluster.routing
            let descriptor = caches[0].cache.descriptor
            let candidates = (0..<2_000).map { Array("key \($0)".utf8) }
            let suitable = candidates.first { key in
                let replicas = routing.replicas(descriptor.hash(key), copies: copies)
                return replicas.first == routing.me && replicas.contains(peers[1].cluster.me)
            }
            key = try #require(suitable)
            try await owner.set(key, Self.oldValue, ttl: ttl)
            try await warmUp(replicas: Array(caches[1..<copies]))
        }

        /// Reads until the replicas have permits, and enough credit for some seconds of renewals.
        private func warmUp(replicas: [ByteCache]) async throws {
            try await eventually("the replicas have permits") { replicas.allSatisfy(readsOwnCopy) }
            for _ in 0..<10 {
                try await ClusterClock.sleep(for: .milliseconds(50))
                _ = replicas.allSatisfy(readsOwnCopy)
            }
            try await eventually("the replicas still have permits") { replicas.allSatisfy(readsOwnCopy) }
        }

        func readsOwnCopy(_ cache: ByteCache) -> Bool {
            cache.getNow(key) { _ in } == true
        }
    }

    /// How long the invalidation takes to reach the replica. It is too short to make a peer look slow.
    private static let linkDelay = Duration.milliseconds(20)

    /// Changes the key while the replica's link is delayed, and reads it at the given peer and then at the replica.
    private func expectOrder(of change: Change, read: Read, at reader: Int, in database: Database) async throws {
        try database.peers[0].setLink(to: database.peers[1], isBlocked: true)
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await change.apply(to: database.key, in: database.owner) }
            group.addTask {
                try await ClusterClock.sleep(for: Self.linkDelay)
                try database.peers[0].setLink(to: database.peers[1], isBlocked: false)
            }
            // Emptying a cache begins with a round trip to each peer, so the test applies its second step directly.
            if change == .removeAll {
                database.owner.cache.bulkRemover.clearLocally(upTo: database.peers[0].cluster.makeStamp(above: .zero))
            }
            try await ClusterClock.sleep(for: Self.linkDelay / 2)
            let first = try await read.value(of: database.key, in: database.caches[reader])
            let second = try await Read.single.value(of: database.key, in: database.replica)
            let wentBackwards = first == change.result && second != change.result
            #expect(!wentBackwards)
            try await group.waitForAll()
        }
    }

    @Test(arguments: Read.allCases, [0, 2]) func replicaIsNotBehindAValueThatTheOwnerHasReturned(read: Read, reader: Int) async throws {
        try await withCluster(of: 3) { peers in
            try await expectOrder(of: .set, read: read, at: reader, in: Database(peers, copies: 2))
        }
    }

    @Test(arguments: Change.allCases, [0, 2]) func everyKindOfChangeIsSeenInOrder(change: Change, reader: Int) async throws {
        try await withCluster(of: 3) { peers in
            try await expectOrder(of: change, read: .synchronous, at: reader, in: Database(peers, copies: 2))
        }
    }

    @Test func replicaIsNotBehindAnotherReplica() async throws {
        try await withCluster(of: 3) { peers in
            try await expectOrder(of: .set, read: .single, at: 2, in: Database(peers, copies: 3))
        }
    }

    @Test(arguments: [2, 3]) func copyIsReadAgainAfterAChange(copies: Int) async throws {
        try await withCluster(of: 3) { peers in
            let database = try await Database(peers, copies: copies)
            try await Change.set.apply(to: database.key, in: database.owner)
            try await ClusterClock.sleep(for: .milliseconds(500))
            try await eventually("the replica reads its copy") { database.readsOwnCopy(database.replica) }

            // Reporting a read of the old copy causes one more invalidation, which only the next read at the owner asks to be acknowledged.
            let value = try await Read.single.value(of: database.key, in: database.owner)
            #expect(value == Change.set.result)
            let isSettled = database.readsOwnCopy(database.owner)
            #expect(isSettled)
        }
    }

    /// A copy can expire later than the owner's value, so the key could reappear.
    @Test func copyIsNotReadJustBeforeItExpires() async throws {
        try await withCluster(of: 3) { peers in
            let database = try await Database(peers, copies: 2, ttl: .seconds(5))
            while database.readsOwnCopy(database.replica) {
                try await ClusterClock.sleep(for: .milliseconds(50))
            }
            let entry = try await database.owner.get(database.key, freshness: .allWrites)
            let timeLeft = try #require(entry?.ttl)
            #expect(timeLeft > .milliseconds(500))
        }
    }

    /// The owner has stamped the write before the snapshot began, so the stamp does not show that the copy was outdated.
    @Test func snapshotIsInvalidIfAnOwnCopyIsInvalidated() async throws {
        try await withCluster(of: 3) { peers in
            let database = try await Database(peers, copies: 2)
            #expect(await database.replica.areUnchanged([database.key], since: database.replica.now))

            try peers[0].setLink(to: peers[1], isBlocked: true)
            async let write: Void = Change.set.apply(to: database.key, in: database.owner)
            try await ClusterClock.sleep(for: Self.linkDelay)
            let start = database.replica.now
            #expect(try await Read.single.value(of: database.key, in: database.replica) == Database.oldValue)
            try peers[0].setLink(to: peers[1], isBlocked: false)
            try await write
            #expect(await !database.replica.areUnchanged([database.key], since: start))
        }
    }
}
