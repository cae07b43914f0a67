import NIOCore
import PeerCacheTestTools
import PeerCacheTestTraits
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
@testable import PeerCacheTransport

/// Tests the reads of the Redis port on a peer that knows a key's new owner, but has no connection to it yet. All durations are virtual.
@Suite(.simulated, .timeLimit(.minutes(3))) struct PortReadsDuringJoinTests {
    private static let oldValue = ByteBuffer(string: "old")
    private static let newValue = ByteBuffer(string: "new")

    /// Stores the old value under keys that the first peer owns. There are so many that a join moves some of them.
    private func storeKeys(in cache: ByteCache, of peers: [CachePeer]) async throws -> [[UInt8]] {
        try await eventually("all peers are ready") { peers.allSatisfy(\.readiness.isReady) }
        let candidates = (0..<1_000).map { Array("key \($0)".utf8) }
        let keys = candidates.filter { peers[0].cluster.routing.isOwned(cache.cache.descriptor.hash($0)) }
        try await cache.setMany(keys.map { ($0, Self.oldValue) }, ttl: nil)
        try await ClusterClock.sleep(for: .milliseconds(300))
        return keys
    }

    /// Starts a peer that cannot connect to the second peer, and runs `body` once the second peer has the new placement.
    private func withUnconnectedJoiner(of peers: [CachePeer], _ body: (CachePeer) async throws -> Void) async throws {
        let seed = try #require(peers[0].address)
        let joiner = try CachePeer(configuration: testConfiguration(seeds: [seed]))
        _ = ByteCache(joiner, "database")
        try await withThrowingTaskGroup(of: Void.self) { group in
            defer { group.cancelAll() }
            try peers[1].setLink(to: joiner, isBlocked: true)
            group.addTask { try await joiner.run() }
            try await eventually("the reader has the new placement") {
                !peers[1].cluster.routing.placement.slots(ownedBy: joiner.cluster.me).isEmpty
            }
            try #require(peers[1].cluster.directory.connection(to: joiner.cluster.me) == nil)
            try await body(joiner)
        }
    }

    private func firstKey(of keys: ArraySlice<[UInt8]>, ownedBy owner: CachePeer, in cache: ByteCache) throws -> [UInt8] {
        let routing = cache.cache.cluster.routing
        return try #require(keys.first { routing.owner(cache.cache.descriptor.hash($0)) == owner.cluster.me })
    }

    @Test func readsDoNotSeePartOfATransaction() async throws {
        try await withCluster(of: 3) { peers in
            let caches = peers.map { ByteCache($0, "database") }
            let reader = caches[1]
            let keys = try await storeKeys(in: caches[0], of: peers)
            let writtenKeys = keys.prefix(keys.count / 2)
            let unwrittenKeys = keys.dropFirst(writtenKeys.count)

            peers[0].engine.writes.gate.timeouts.withLock { $0 = .init(idle: .max, total: .max) }
            let deadline = ClusterClock.monotonicNow + .seconds(30)
            let locks = try await LockedKeys.retrying { try await caches[0].lock(keys, .write, valueBytesMax: nil, until: deadline) }
            let transaction = try #require(locks)
            for key in writtenKeys {
                try #require(try await transaction.writeIfLocked(.store(Self.newValue, ttl: nil), to: key))
            }

            try await withUnconnectedJoiner(of: peers) { joiner in
                let written = try firstKey(of: writtenKeys, ownedBy: joiner, in: reader)
                let unwritten = try firstKey(of: unwrittenKeys, ownedBy: joiner, in: reader)
                #expect(await !reader.areUnchanged([written, unwritten], since: reader.now))
                async let values = reader.getMany([written, unwritten], freshness: .allWrites)

                // A member that has lost its connection would count as disconnected after half of this time.
                try await ClusterClock.sleep(for: (CallerOperation.fallbackDelay * 2).duration)
                try peers[1].setLink(to: joiner, isBlocked: false)
                for key in unwrittenKeys {
                    try #require(try await transaction.writeIfLocked(.store(Self.newValue, ttl: nil), to: key))
                }
                #expect(try await values == [Self.newValue, Self.newValue])
            }
        }
    }

    @Test func readsUseReplicasIfTheJoinerNeverConnects() async throws {
        try await withCluster(of: 3) { peers in
            let caches = peers.map { ByteCache($0, "database") }
            let reader = caches[1]
            let keys = try await storeKeys(in: caches[0], of: peers)
            // This lock keeps the first peer from handing off its keys, which it then cannot release.
            peers[0].engine.writes.gate.timeouts.withLock { $0 = .init(idle: .max, total: .max) }
            let deadline = ClusterClock.monotonicNow + .seconds(30)
            let locks = try await LockedKeys.retrying { try await caches[0].lock([keys[0]], .read, valueBytesMax: nil, until: deadline) }
            defer { locks?.release() }

            try await withUnconnectedJoiner(of: peers) { joiner in
                let key = try firstKey(of: keys[...], ownedBy: joiner, in: reader)
                let start = reader.now
                #expect(try await reader.getMany([key], freshness: .allWrites) == [Self.oldValue])
                #expect(await reader.areUnchanged([key], since: start))
            }
        }
    }
}
