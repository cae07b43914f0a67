import PeerCacheCore
import PeerCacheStore
import PeerCacheTesting
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests an owner that has just been cut off from the cluster. Such an owner still holds its ownership lease, so it acknowledges writes
/// that no replica receives.
@Suite(.simulated, .timeLimit(.minutes(3))) struct CutOffOwnerTests {
    private static func rows(_ peer: CachePeer) -> Cache<Int, String> {
        peer.cache("rows", key: Int.self, value: String.self, options: .reloadable().with(nearFor: .zero))
    }

    /// Connections to the isolated owner are refused, so the majority quickly declares that the owner has crashed. At that point, the
    /// owner's lease is still far from expiring.
    @Test func ownerBehindRejectingFirewallAcknowledgesNothingAfterItsSuccessorHas() async throws {
        try await withTestCluster(5, prepare: { _ = Self.rows($0) }) { cluster in
            let isolated = cluster.peers[0]
            let others = Array(cluster.peers[1...])
            let rows = Self.rows(isolated)
            let routing = isolated.cluster.table.routing
            let keys = (0..<1_000).filter { routing.isOwned(rows.untyped.descriptor.hash($0.keyBytes)) }
            let key = keys[0]
            try await rows.set(key, "old")
            isolated.partition(from: others.compactMap(\.address))
            for peer in others {
                peer.partition(from: [isolated.address].compactMap(\.self))
            }
            try await eventually("the successor has acknowledged a write", seconds: 90) {
                (try? await Self.rows(others[0]).set(key, "successor")) != nil
            }

            let otherKey = rows.untyped.descriptor.key(keys[1].keyBytes)
            let lock = KeyLock(token: KeyLock.makeToken(), isReadOnly: false, deadline: ClusterClock.monotonicNow + .seconds(1))
            #expect(await OwnerLocks(cache: rows.untyped).lock([otherKey], with: lock) { _ in 0 }.isEmpty, "a transaction cannot begin")
            async let read = rows.get(key)
            async let write = expectError(.peerUnreachable) { try await rows.set(key, "former owner") }
            async let update = expectError(.peerUnreachable) { try await rows.update(key) { $0 = "former owner" } }
            _ = try await (write, update)
            #expect(try await read == nil)

            try await cluster.heal()
            for peer in cluster.peers {
                try await Self.rows(peer).expect(key, "successor")
            }
        }
    }

    @Test(arguments: [0, 1]) func lockedWriteKeepsItsLockWhileARenewalIsLate(caller: Int) async throws {
        try await withTestCluster(5, prepare: { _ = Self.rows($0) }) { cluster in
            let owner = cluster.peers[0]
            let cache = Self.rows(cluster.peers[caller]).untyped
            let routing = owner.cluster.table.routing
            let number = try #require((0..<1_000).first { routing.isOwned(cache.descriptor.hash($0.keyBytes)) })
            try await Self.rows(owner).set(number, "old")
            let deadline = ClusterClock.monotonicNow + .seconds(20)
            let locked = try #require(
                await LockedKeys.retrying {
                    try await LockedKeys([cache.descriptor.key(number.keyBytes)], of: cache, .write, valueBytesMax: nil, deadline: deadline)
                }
            )
            for peer in cluster.peers[2...] {
                try await cluster.pause(peer)
            }
            try await eventually("the renewal is late") { !owner.engine.replicator.lease.allowsWrites }
            let generation = owner.engine.replicator.lease.generation
            async let isWritten = locked.writeIfLocked(.remove, to: number.keyBytes, isOverwrite: true)
            try await ClusterClock.sleep(for: .milliseconds(100))
            #expect(
                Self.rows(owner).untyped.entries.knownStamp(cache.descriptor.key(number.keyBytes))
                    == locked.entries[number.keyBytes]?.version
            )
            try await withThrowingTaskGroup { group in
                for peer in cluster.peers[2...] {
                    group.addTask { try await cluster.resume(peer) }
                }
                try await group.waitForAll()
            }
            // On a busy machine the owner may lose its lease while the write waits for the renewal. The write is then allowed to fail.
            #expect(try await isWritten || owner.engine.replicator.lease.generation != generation)
        }
    }

    @Test func olderValuesAreRemovedWhenPartitionEnds() async throws {
        try await withTestCluster(3, prepare: { _ = Self.rows($0) }) { cluster in
            let isolated = cluster.peers[0]
            let others = Array(cluster.peers[1...])
            let rows = Self.rows(isolated)
            let routing = isolated.cluster.table.routing
            let keys = Array((0...).lazy.filter { routing.isOwned(rows.untyped.descriptor.hash($0.keyBytes)) }.prefix(3))
            for key in keys {
                try await rows.set(key, "old")
            }
            try await eventually("the replicas have the values") { isolated.snapshot().journalEntries == 0 }

            isolated.partition(from: others.compactMap(\.address))
            for peer in others {
                peer.partition(from: [isolated.address].compactMap(\.self))
            }
            try await eventually("the connections are closed") {
                others.allSatisfy { isolated.cluster.directory.connection(to: $0.cluster.me) == nil }
            }
            async let removal: Void = rows.invalidate(keys[0])
            async let write: Void? = try? rows.set(keys[1], "new")
            async let batch: Void? = try? rows.setMany([keys[2]: "new"])
            // On a busy machine, the lease may expire before a write starts. Such a write throws, so check only the acknowledged writes.
            let acknowledged = await zip(keys, [removal, write, batch]).filter { $1 != nil }.map(\.0)

            try await eventually("the majority has taken over", seconds: 90) {
                others.allSatisfy { $0.membersPresent.ids.count == 2 && $0.readiness.isReady }
            }
            #expect(try await Self.rows(others[0]).get(keys[0]) == "old")
            try await cluster.heal()
            try await eventually("the older values are gone") {
                try await !Self.rows(others[0]).getMany(acknowledged).values.contains("old")
            }
        }
    }

    /// One replica acknowledges a write, but that replica and the owner are both cut off from the majority. The majority takes over the key
    /// and gets its value from the third replica, which does not have the write.
    @Test func olderValuesAreRemovedIfOnlyAReplicaInTheMinorityConfirmed() async throws {
        @Sendable func caches(_ peer: CachePeer) -> [Cache<Int, String>] {
            [1, 2].map {
                peer.cache("acked\($0)", key: Int.self, value: String.self, options: .threeCopies(ackedBy: $0).with(nearFor: .zero))
            }
        }
        try await withTestCluster(5, prepare: { _ = caches($0) }) { cluster in
            let minority = cluster.peers[...1]
            let majority = cluster.peers[2...]
            let owner = cluster.peers[0]
            let keys = try caches(owner).map { cache in
                try #require(
                    (0..<10_000).first {
                        owner.cluster.table.routing.replicas(cache.untyped.descriptor.hash($0.keyBytes), copies: 2)
                            == minority.map(\.cluster.me)
                    }
                )
            }
            for (cache, key) in zip(caches(owner), keys) {
                try await cache.set(key, "old")
                try await eventually("the majority has a copy") {
                    majority.contains {
                        caches($0).contains {
                            $0.name == cache.name && $0.untyped.entries.storedValue($0.untyped.descriptor.key(key.keyBytes)) != nil
                        }
                    }
                }
            }

            for peer in minority {
                peer.partition(from: majority.compactMap(\.address))
            }
            for peer in majority {
                peer.partition(from: minority.compactMap(\.address))
            }
            try await eventually("the connections are closed") {
                majority.allSatisfy { owner.cluster.directory.connection(to: $0.cluster.me) == nil }
            }
            // On a busy machine, the lease may expire before a write starts. Such a write throws, so check only the acknowledged writes.
            var acknowledged: [Int] = []
            for (index, cache) in caches(owner).enumerated() where (try? await cache.set(keys[index], "new")) != nil {
                acknowledged.append(index)
            }

            try await eventually("the majority has taken over", seconds: 90) {
                majority.allSatisfy { $0.membersPresent.ids.count == 3 && $0.readiness.isReady }
            }
            try await cluster.heal()
            for index in acknowledged {
                try await eventually("the older value is gone") { try await caches(cluster.peers[2])[index].get(keys[index]) != "old" }
            }
        }
    }

    /// A caller replays a write from its journal while the caller has no ownership lease. The replay must stay pending, because the caller
    /// and the owner may both be on the minority side of a partition. In that case, the owner would acknowledge the replay, but the
    /// majority would never see it.
    @Test func replayStaysPendingWhileTheCallerHasNoLease() async throws {
        try await withTestCluster(5, prepare: { _ = Self.rows($0) }) { cluster in
            let caller = cluster.peers[0]
            let owner = cluster.peers[1]
            let others = cluster.peers[2...]
            let engine = caller.engine
            let cache = Self.rows(caller).untyped
            let number = try #require(
                (0..<1_000).first { engine.cluster.table.routing.owner(cache.descriptor.hash($0.keyBytes)) == owner.cluster.me }
            )
            caller.partition(from: others.compactMap(\.address))
            for peer in others {
                peer.partition(from: [caller.address].compactMap(\.self))
            }
            try await eventually("the caller's lease has lapsed") { !engine.replicator.lease.isHeld }

            engine.pendingRemovals.enqueue(
                .older(OwnedKey(cache.descriptor.key(number.keyBytes), of: cache.descriptor), than: engine.cluster.makeStamp(above: .zero))
            )
            #expect(await !engine.removalRetrier.drain(within: .seconds(1)))
            try await cluster.heal()
            try await eventually("the replay is confirmed") { engine.pendingRemovals.isIdle }
        }
    }
}
