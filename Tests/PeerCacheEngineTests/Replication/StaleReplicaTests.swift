import NIOCore
import PeerCacheCore
import PeerCacheStore
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheProtocol
@testable import PeerCacheTestSupport

/// An owner crashes before its stale replicas have copied its slots again.
@Suite(.simulated, .timeLimit(.minutes(2))) struct StaleReplicaTests {
    private typealias MakeCache = (CachePeer) -> Cache<Int, String>

    private static func carts(_ peer: CachePeer) -> Cache<Int, String> {
        peer.cache("carts", key: Int.self, value: String.self, codec: .utf8, options: .cacheOnly())
    }

    private static func rows(_ peer: CachePeer) -> Cache<Int, String> {
        peer.cache("rows", key: Int.self, value: String.self, codec: .utf8, options: .reloadable().with(nearFor: .zero))
    }

    private static func register(_ peer: CachePeer) {
        _ = carts(peer)
        _ = rows(peer)
    }

    /// Stores "old" on all replicas of some keys. Each peer's rank for these keys is its position in `peers`.
    private func storeOldValues(count: Int, in cache: MakeCache, _ peers: [CachePeer]) async throws -> [Int] {
        let atOwner = cache(peers[0])
        let routing = peers[0].cluster.table.routing
        let order = peers.map(\.cluster.me)
        let candidates = (0..<500).filter { routing.replicas(atOwner.untyped.descriptor.hash($0.keyBytes), copies: 3) == order }
        let keys = Array(candidates.prefix(count))
        for key in keys {
            try await atOwner.set(key, "old")
        }
        try await eventually("the values are replicated") { atOwner.untyped.owner.writes.journal.count == 0 }
        return keys
    }

    /// Delivers a write to only one replica. `nil` is a removal.
    private func deliver(_ value: String?, for key: Int, to replica: CachePeer) {
        let cache = Self.carts(replica).untyped
        let hashedKey = cache.descriptor.key(key.keyBytes)
        let stamp = replica.cluster.makeStamp(above: cache.entries.knownStamp(hashedKey))
        let content: Content =
            if let value {
                .value(ByteBuffer(string: value), ttl: nil, isFill: false)
            } else {
                .tombstone()
            }
        let result = hashedKey.withView { key in
            content.withView { cache.entries.apply($0, to: key, stamp: stamp) }
        }
        #expect(result == .stored)
    }

    private func evict(_ key: Int, from replica: CachePeer) {
        let cache = Self.carts(replica).untyped
        let wasStored = cache.descriptor.key(key.keyBytes).withView {
            cache.entries.store.drop(cache.descriptor.id($0.hash), $0.bytes.bytes)
        }
        #expect(wasStored)
    }

    private func markStale(_ replica: CachePeer, by owner: CachePeer) {
        let placement = owner.cluster.table.routing.placement
        let slots = Slot.all.filter { placement.owner(of: $0) == owner.cluster.me }
        Self.carts(replica).untyped.owner.replicator.handle(.missed(SlotSet(slots), reportedBy: owner.cluster.me))
    }

    @Test func acknowledgedWritesSurviveIfBothReplicasAreStale() async throws {
        try await withTestCluster(3, prepare: { Self.register($0) }) { cluster in
            let peers = cluster.peers
            var keys = try await storeOldValues(count: 9, in: Self.carts, peers)
            let allKeys = keys
            let rowKeys = try await storeOldValues(count: 1, in: Self.rows, peers)
            try await cluster.pause(peers[0])

            var expected = [keys.removeLast(): "old"]
            let largeValue = String(repeating: "v", count: 20_000)
            for replica in peers[1...] {
                for value in ["new", largeValue, nil] {
                    let key = keys.removeLast()
                    deliver(value, for: key, to: replica)
                    expected[key] = value
                }
                let forgottenKey = keys.removeLast()
                deliver(nil, for: forgottenKey, to: replica)
                evict(forgottenKey, from: replica)
                markStale(replica, by: peers[0])
            }
            try await cluster.kill(peers[0])

            #expect(try await Self.carts(peers[1]).getMany(allKeys) == expected)
            #expect(try await Self.rows(peers[1]).get(rowKeys[0]) == nil, "Only the owner confirms writes to this cache.")
        }
    }

    @Test func staleValuesAreDroppedIfTheBestReplicaLacksTheirCache() async throws {
        try await withTestCluster(3, prepare: { Self.register($0) }) { cluster in
            let peers = cluster.peers
            let cartKeys = try await storeOldValues(count: 1, in: Self.carts, peers)
            let rowKeys = try await storeOldValues(count: 1, in: Self.rows, peers)
            try await cluster.pause(peers[0])
            markStale(peers[1], by: peers[0])
            try await cluster.kill(peers[0])

            #expect(try await Self.carts(peers[1]).get(cartKeys[0]) == "old")
            #expect(try await Self.rows(peers[1]).get(rowKeys[0]) == nil)
        }
    }

    @Test func replicasThatWereDeclaredDeadContributeNothing() async throws {
        try await withTestCluster(3, prepare: { Self.register($0) }) { cluster in
            let peers = cluster.peers
            let keys = try await storeOldValues(count: 1, in: Self.carts, peers)
            try await cluster.pause(peers[0])
            markStale(peers[1], by: peers[0])
            Self.carts(peers[2]).untyped.owner.replicator.handle(.returned)
            try await cluster.kill(peers[0])

            #expect(try await Self.carts(peers[1]).get(keys[0]) == nil)
        }
    }

    @Test func ownerWithALowerAckedByLeavesNothingToMerge() async throws {
        try await withTestCluster(3) { cluster in
            let peers = cluster.peers
            let options = CacheOptions.reloadable().with(copies: 3, nearFor: .zero)
            let beforeDeploy = peers[0].cache("carts", key: Int.self, value: String.self, codec: .utf8, options: options)
            peers[1...].forEach(Self.register)
            try await cluster.settle()
            let keys = try await storeOldValues(count: 1, in: { _ in beforeDeploy }, peers)
            try await cluster.pause(peers[0])
            markStale(peers[1], by: peers[0])
            markStale(peers[2], by: peers[0])
            try await cluster.kill(peers[0])

            #expect(try await Self.carts(peers[1]).get(keys[0]) == nil)
        }
    }

    @Test func failedFetchOfALargeValueLosesNothingSilently() async throws {
        try await withTestCluster(3, prepare: { Self.register($0) }) { cluster in
            let peers = cluster.peers
            let keys = try await storeOldValues(count: 1, in: Self.carts, peers)
            let cache = Self.carts(peers[1]).untyped
            func batch(announcing key: Int) -> TransferBatchResult {
                var batch = TransferBatchResult()
                let ownedKey = OwnedKey(cache: cache.index, bytes: key.keyBytes)
                batch.deferred = [.init(key: ownedKey, stamp: peers[0].cluster.makeStamp(above: .zero), version: 0)]
                return batch
            }

            let unanswered = await cache.owner.replicator.finish(batch(announcing: keys[0]), from: PeerID(high: 1, low: 1))
            #expect(!unanswered.isComplete)
            #expect(cache.entries.storedValue(cache.descriptor.key(keys[0].keyBytes)) != nil)

            let absentKey = -1
            _ = await cache.owner.replicator.finish(batch(announcing: absentKey), from: peers[0].cluster.me)
            let removal = cache.descriptor.key(absentKey.keyBytes).withView {
                cache.entries.store.lastRemoval(cache.descriptor.id($0.hash), $0.bytes.bytes, now: cache.cluster.clock.tick())
            }
            #expect(removal?.cause == .notStored)
        }
    }
}
