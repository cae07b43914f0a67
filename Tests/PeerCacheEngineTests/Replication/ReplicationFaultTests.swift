import NIOCore
import PeerCacheCore
import PeerCacheMembership
import PeerCacheProtocol
import PeerCacheStore
import PeerCacheTesting
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Acknowledged writes survive joins, pauses, partitions and crashes.
@Suite(.simulated, .timeLimit(.minutes(3))) struct ReplicationFaultTests {
    /// A cache with the options of a session store. The values are counters.
    private static func sessions(_ peer: CachePeer) -> Cache<Int, Int> {
        let options = CacheOptions.cacheOnly().with(nearFor: .zero)
        return peer.cache("sessions", key: Int.self, value: Int.self, options: options)
    }

    private static func rows(_ peer: CachePeer) -> Cache<Int, String> {
        peer.cache("rows", key: Int.self, value: String.self, options: .reloadable())
    }

    private func keys(_ count: Int, ownedBy peer: CachePeer) -> [Int] {
        let cache = Self.sessions(peer).untyped
        let routing = peer.cluster.table.routing
        return Array((0...).lazy.filter { routing.isOwned(cache.descriptor.hash($0.keyBytes)) }.prefix(count))
    }

    private func set(_ keys: some Sequence<Int>, to value: Int, at peer: CachePeer) async throws {
        try await Self.sessions(peer).setMany(Dictionary(uniqueKeysWithValues: keys.map { ($0, value) }))
    }

    private func values(_ keys: some Sequence<Int>, at peer: CachePeer) async throws -> Set<Int?> {
        let found = try await Self.sessions(peer).getMany(Array(keys))
        return Set(keys.map { found[$0] })
    }

    @discardableResult
    private func increment(_ key: Int, at peer: CachePeer) async throws -> Int? {
        try await Self.sessions(peer).update(key) { count in
            count = (count ?? 0) + 1
            return count
        }
    }

    /// Raises the eviction watermarks, to simulate values expiring in another cache.
    private func raiseWatermarks(at peer: CachePeer) {
        let stamp = peer.cluster.makeStamp(above: .zero)
        for slot in Slot.all {
            for bucket in BucketIndex.all(of: slot) {
                peer.engine.store.raiseWatermark(of: bucket, to: stamp) { _ in .zero }
            }
        }
    }

    private func start(_ configuration: CachePeerConfiguration, _ body: (CachePeer) async throws -> Void) async throws {
        let peer = try CachePeer(configuration: configuration)
        _ = (Self.sessions(peer), Self.rows(peer))
        try await withGracefulShutdown(peer) { try await body(peer) }
    }

    private func waitUntilSettled(_ peers: [CachePeer]) async throws {
        try await eventually("all peers agree and are ready", seconds: 60) {
            peers.allSatisfy { $0.membersPresent.ids.count == peers.count && $0.readiness.isReady && $0.snapshot().slotsOwed == 0 }
        }
    }

    @Test func watermarksOfOtherCachesRejectNoSessionsDuringJoin() async throws {
        try await withCluster(of: 1) { peers in
            _ = Self.rows(peers[0])
            try await set(0..<1_000, to: 1, at: peers[0])
            raiseWatermarks(at: peers[0])
            let slow = testConfiguration(seeds: [try #require(peers[0].address)]) { $0.transferRate = .bytes(1 << 20) }
            try await start(slow) { newcomer in
                try await eventually("the new peer has joined") { newcomer.snapshot().memberCount == 2 }
                raiseWatermarks(at: newcomer)
                try await waitUntilSettled(peers + [newcomer])
                #expect(try await values(0..<1_000, at: newcomer) == [1])
                #expect(newcomer.snapshot().caches["sessions"]?.entries == 1_000)
            }
        }
    }

    @Test func pausedOwnerCannotUndoWritesOfItsSuccessor() async throws {
        try await withTestCluster(3, prepare: { _ = Self.sessions($0) }) { cluster in
            let owner = cluster.peers[0]
            let other = cluster.peers[1]
            let keys = keys(10, ownedBy: owner)
            let counters = keys.prefix(5)
            let loggedOut = keys.suffix(5)
            try await set(keys, to: 5, at: other)
            try await cluster.pause(owner)
            try await cluster.settle()
            try await eventually("the owner is declared dead", seconds: 60) { !other.membersPresent.ids.contains(owner.id) }
            try await cluster.settle()
            for key in counters {
                try await increment(key, at: other)
            }
            for key in loggedOut {
                try await Self.sessions(other).remove(key)
            }

            // Only the former owner's event loop is paused, so these calls still run on that peer. They must fail, because the peer's
            // values are stale.
            async let update = expectError(.peerUnreachable) { try await increment(keys[0], at: owner) }
            async let touch = expectError(.peerUnreachable) { _ = try await Self.sessions(owner).touch(keys[9], ttl: .seconds(60)) }
            _ = try await (update, touch)

            try await cluster.resume(owner)
            for peer in cluster.peers {
                #expect(try await values(counters, at: peer) == [6])
                #expect(try await values(loggedOut, at: peer) == [nil])
            }
        }
    }

    @Test func newOwnerServesNothingWhilePreviousOwnerIsUnresponsive() async throws {
        try await withRunningPeer(testConfiguration { $0.requestTimeout = .seconds(1) }) { peer in
            let cache = Self.sessions(peer)
            try await ScriptedPeer.join(peer, weight: 1, script: { $0 == .slotReport ? nil : .ok }) { _, _ in
                try await eventually("both peers are in the placement") { peer.cluster.table.routing.placement.members.count == 2 }
                // The other member may have owned any slot while this peer was declared dead.
                peer.engine.updater.rejoinedAfterDeclaredDead()
                let key = keys(1, ownedBy: peer)[0]
                async let read = expectError(.peerUnreachable) { _ = try await cache.get(key) }
                async let write = expectError(.peerUnreachable) { try await cache.set(key, 1) }
                try await expectError(.peerUnreachable) { try await increment(key, at: peer) }
                _ = try await (read, write)
                #expect(cache.untyped.entries.storedValue(cache.untyped.descriptor.key(key.keyBytes)) == nil)
            }
        }
    }

    @Test func clusterKeepsItsValuesWhenPeerThatStartedAloneJoins() async throws {
        try await withCluster(of: 2) { peers in
            for peer in peers {
                _ = (Self.sessions(peer), Self.rows(peer))
            }
            try await set(0..<40, to: 5, at: peers[0])
            let addresses = Addresses()
            try await start(testConfiguration { $0.discovery = .custom(addresses) }) { newcomer in
                try await waitUntilSettled([newcomer])
                for key in 0..<20 {
                    #expect(try await increment(key, at: newcomer) == 1)
                }
                for key in 20..<40 {
                    try await Self.sessions(newcomer).remove(key)
                }
                try await set(40..<60, to: 7, at: newcomer)

                addresses.known.withLock { $0 = peers.compactMap(\.address) }
                try await waitUntilSettled(peers + [newcomer])
                #expect(try await values(0..<20, at: peers[0]) == [5], "an update from a false miss loses")
                #expect(try await values(20..<40, at: peers[0]) == [nil], "removals carry over")
                #expect(try await values(40..<60, at: peers[0]) == [7], "new keys carry over")
            }
        }
    }

    @Test func newcomersThatFindEachOtherKeepSearching() async throws {
        final class SlowDiscovery: PeerDiscovery {
            let answer = Lock<[String]?>(nil)

            func peers() async throws -> [String] {
                while answer.withLock({ $0 == nil }) {
                    try await ClusterClock.sleep(for: .milliseconds(10))
                }
                return answer.withLock { $0 ?? [] }
            }
        }
        let discovery = SlowDiscovery()
        let started = ClusterClock.monotonicNow
        try await withRunningPeer(testConfiguration { $0.discovery = .custom(discovery) }) { first in
            let seeds = [first.address].compactMap(\.self)
            try await start(testConfiguration { $0.discovery = .peers(seeds) }) { second in
                try await eventually("the second peer serves") { second.cluster.lifecycle.hasJoined }
                try await eventually("both peers are in the placement") { first.cluster.table.routing.placement.members.count == 2 }
                try await ClusterClock.sleep(for: .milliseconds(200))
                // The first peer must still be waiting for discovery, unless the machine is so busy that discovery has timed out.
                #expect(
                    !first.cluster.lifecycle.hasJoined
                        || (ClusterClock.monotonicNow - started).duration >= GossipConfiguration().searchTimeout
                )
                discovery.answer.withLock { $0 = seeds }
                try await eventually("the first peer serves") { first.cluster.lifecycle.hasJoined }
            }
        }
    }

    /// In a versioned cache, an invalidation stores no tombstone. An invalidation on a lone peer must still take effect in the cluster that
    /// the peer joins later.
    @Test func invalidationInVersionedCacheCarriesOverWhenGroupsMerge() async throws {
        func versioned(_ peer: CachePeer) -> Cache<Int, String> {
            peer.cache(
                "versioned",
                key: Int.self,
                value: String.self,
                codec: .utf8.versioned { _ in 1 },
                options: .reloadable().with(nearFor: .zero)
            )
        }
        try await withCluster(of: 2) { peers in
            let caches = peers.map(versioned)
            let addresses = Addresses()
            for peer in peers {
                _ = (Self.sessions(peer), Self.rows(peer))
            }
            for key in 0..<80 {
                try await caches[0].set(key, "old")
            }
            try await start(testConfiguration { $0.discovery = .custom(addresses) }) { newcomer in
                try await waitUntilSettled([newcomer])
                for key in 0..<40 {
                    await versioned(newcomer).invalidate(key)
                }
                try await eventually("the invalidations are confirmed") { newcomer.engine.pendingRemovals.isIdle }

                addresses.known.withLock { $0 = peers.compactMap(\.address) }
                try await waitUntilSettled(peers + [newcomer])
                try await eventually("the invalidated values are gone") { try await caches[0].getMany(Array(0..<40)).isEmpty }
                // The other keys survive, except for the few that share an eviction watermark with an invalidated key.
                #expect(try await caches[0].getMany(Array(40..<80)).count > 35)
            }
        }
    }

    /// The cache has no loader, and each value is its own source version.
    @Test func higherSourceVersionWinsWhenGroupsMerge() async throws {
        func versioned(_ peer: CachePeer) -> Cache<Int, UInt64> {
            peer.cache(
                "versioned",
                key: Int.self,
                value: UInt64.self,
                codec: .json.versioned { $0 },
                options: .reloadable().with(nearFor: .zero)
            )
        }
        try await withCluster(of: 2) { peers in
            let caches = peers.map(versioned)
            let addresses = Addresses()
            let keys = Array(0..<40)
            for peer in peers {
                _ = (Self.sessions(peer), Self.rows(peer))
            }
            for key in keys {
                try await caches[0].set(key, 20)
            }
            try await start(testConfiguration { $0.discovery = .custom(addresses) }) { newcomer in
                try await waitUntilSettled([newcomer])
                for key in keys {
                    try await versioned(newcomer).set(key, UInt64(key))
                }

                addresses.known.withLock { $0 = peers.compactMap(\.address) }
                try await waitUntilSettled(peers + [newcomer])
                let expected = Dictionary(uniqueKeysWithValues: keys.map { ($0, UInt64(max($0, 20))) })
                try await eventually("every key has its highest version") { try await caches[0].getMany(keys) == expected }
            }
        }
    }

    @Test func partitionedPeerIsNotAuthoritative() async throws {
        let version = Lock(1)
        @Sendable func loading(_ peer: CachePeer) -> Cache<Int, Int> {
            peer.cache("loading", key: Int.self, value: Int.self, options: .reloadable().with(nearFor: .zero)) { _ in
                version.withLock(\.self)
            }
        }
        try await withTestCluster(3, prepare: { _ = (Self.sessions($0), loading($0)) }) {
            cluster in
            let isolated = cluster.peers[0]
            let others = Array(cluster.peers[1...])
            let key = keys(1, ownedBy: isolated)[0]
            try await set([key], to: 5, at: others[0])
            try await loading(others[0]).expect(0, 1)
            isolated.partition(from: others.compactMap(\.address))
            for peer in others {
                peer.partition(from: [isolated.address].compactMap(\.self))
            }
            try await eventually("each side has declared the other dead", seconds: 90) { isolated.membersPresent.ids.count == 1 }
            try await waitUntilSettled(others)
            #expect(try await increment(key, at: others[0]) == 6)

            version.withLock { $0 = 2 }
            async let read = expectError(.peerUnreachable) { _ = try await Self.sessions(isolated).get(key) }
            async let update = expectError(.peerUnreachable) { try await increment(key, at: isolated) }
            try await loading(isolated).expect(0, 2)
            await loading(isolated).invalidate(0)
            _ = try await (read, update)
            #expect(!isolated.readiness.isReady)

            try await cluster.heal()
            #expect(try await values([key], at: isolated) == [6])
            try await eventually("the queued invalidation has arrived") { try await loading(others[0]).get(0) == 2 }
        }
    }

    @Test func writeOnlyOnThirdReplicaSurvivesOwnerCrash() async throws {
        try await withTestCluster(3, prepare: { _ = Self.sessions($0) }) { cluster in
            let peers = cluster.peers
            let keys = keys(20, ownedBy: peers[0])
            try await set(keys, to: 1, at: peers[1])
            // Simulate a write that is only partly replicated when the owner crashes. The third replica has the write, but the owner's
            // successor does not.
            for key in keys {
                let third = peers[0].cluster.table.routing.replicas(
                    Self.sessions(peers[0]).untyped.descriptor.hash(key.keyBytes),
                    copies: 3
                )[2]
                let cache = Self.sessions(try #require(peers.first { $0.cluster.me == third })).untyped
                let hashed = cache.descriptor.key(key.keyBytes)
                try await eventually("the replica has the first write") { cache.entries.storedValue(hashed) != nil }
                var newer = try #require(cache.entries.storedValue(hashed))
                newer.bytes = ByteBuffer(string: "2")
                newer.stamp = peers[0].cluster.makeStamp(above: newer.stamp)
                #expect(cache.entries.applyReplicated(newer, as: hashed))
            }
            try await cluster.kill(peers[0])
            #expect(try await values(keys, at: peers[1]) == [2])
        }
    }

    @Test func gracefulStopHandsOffSessionsThatReplicasHaveEvicted() async throws {
        try await withTestCluster(3, prepare: { _ = Self.sessions($0) }) { cluster in
            let peers = cluster.peers
            let keys = keys(50, ownedBy: peers[0])
            try await set(keys, to: 1, at: peers[0])
            for cache in peers[1...].map({ Self.sessions($0).untyped }) {
                for key in keys.map({ cache.descriptor.key($0.keyBytes) }) {
                    try await eventually("the replica is evicted") {
                        key.withView { cache.entries.store.drop(cache.descriptor.id(key.hash), $0.bytes.bytes) }
                    }
                }
            }
            try await cluster.stop(peers[0])
            #expect(try await values(keys, at: peers[1]) == [1])
        }
    }

    @Test func largeReadThatWaitsThroughAHandoffIsNotAMiss() async throws {
        func large(_ peer: CachePeer) -> Cache<Int, String> {
            peer.cache("large", key: Int.self, value: String.self, options: .cacheOnly().with(copies: 1, nearFor: .zero))
        }
        try await withRunningPeer(testConfiguration { $0.memory = .megabytes(32) }) { owner in
            let keys = 0..<24
            let value = String(repeating: "v", count: WireLimits.chunkBytes + 1)
            let seeds = [owner.address].compactMap(\.self)
            for key in keys {
                try await large(owner).set(key, value)
            }
            let configuration = testConfiguration {
                $0.discovery = .peers(seeds)
                $0.identity.weight = 0
                $0.requestTimeout = .seconds(60)
            }
            try await start(configuration) { caller in
                try await waitUntilSettled([owner, caller])
                try await eventually("one connection is left") { owner.cluster.directory.connectionCount(to: caller.cluster.me) == 1 }
                let connection = try #require(owner.cluster.directory.connection(to: caller.cluster.me))
                let capacity = 1 << 30
                await withCheckedContinuation { taken in
                    connection.reserve(for: capacity, request: .max, isRetainedByQueue: false) { taken.resume() }
                }
                try await withThrowingTaskGroup(of: String?.self) { group in
                    for key in keys {
                        group.addTask { [cache = large(caller)] in try await cache.get(key) }
                    }
                    try await eventually("the reads wait at the owner") { owner.snapshot().caches["large"]?.served ?? 0 >= keys.count }
                    let joiner = try CachePeer(configuration: testConfiguration { $0.discovery = .peers(seeds) })
                    _ = large(joiner)
                    try await withGracefulShutdown(joiner) {
                        try await eventually("the owner has released keys") {
                            keys.contains {
                                large(owner).untyped.entries.storedValue(large(owner).untyped.descriptor.key($0.keyBytes)) == nil
                            }
                        }
                        connection.releaseReservation(bytes: capacity)
                        var hits = 0
                        for try await found in group where found == value {
                            hits += 1
                        }
                        #expect(hits == keys.count)
                    }
                }
            }
        }
    }

    @Test func leaseIsRenewedWhileTheRequestTableIsFull() async throws {
        try await withRunningPeer(testConfiguration { $0.limits.requestsPerPeerMax = 16 }) { peer in
            try await ScriptedPeer.join(peer, weight: 1) { other, _ in
                try await eventually("a renewal arrives") { other.renewalCount > 0 }
                let connection = try #require(peer.cluster.directory.connection(to: other.id))
                let isFull = Lock(false)
                try await eventually("the table is full") {
                    for _ in 0..<16 {
                        connection.call(now: MonotonicTime(nanoseconds: .max / 2), deadline: .distantFuture) { answer in
                            if case .unanswered(.overloaded) = answer {
                                isFull.withLock { $0 = true }
                            }
                        } _: { id, frames in
                            var request = WireRequest(kind: .status, cache: UnsafeRawBufferPointer(start: nil, count: 0))
                            request.id = id
                            frames.append(request)
                        }
                    }
                    return isFull.withLock { $0 }
                }
                let renewals = other.renewalCount
                try await eventually("more renewals arrive") { other.renewalCount > renewals + 2 }
            }
        }
    }

    @Test func formerOwnerDoesNotReportMiss() async throws {
        try await withCluster(of: 2) { peers in
            let caches = peers.map { $0.cache("c", key: Int.self, value: String.self, options: .reloadable().with(copies: 1)) }
            try await waitUntilSettled(peers)
            let ownersRouting = peers[0].cluster.table.routing
            let other = caches[1].untyped
            let key = try #require((0..<100).first { ownersRouting.isOwned(other.descriptor.hash($0.keyBytes)) })
            try await caches[0].set(key, "v")
            if case .absent = await other.keyLoader.joinLoad(other.descriptor.key(key.keyBytes), intent: .get) {
                Issue.record("The key was reported missing.")
            }
            let answer: KeyOwner.LocalRead<FoundValue> = other.owner.read(other.descriptor.hash(key.keyBytes), ownersRouting) { nil }
            if case .absent = answer {
                Issue.record("An outdated routing table was trusted.")
            }
        }
    }
}

/// A discovery whose addresses a test sets while the peer runs.
private final class Addresses: PeerDiscovery {
    let known = Lock<[String]>([])

    func peers() async throws -> [String] {
        known.withLock(\.self)
    }
}
