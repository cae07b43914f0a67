import NIOCore
import PeerCacheStore
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheCore
@testable import PeerCacheProtocol
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests that entries move to their new replicas when peers join and leave.
@Suite(.simulated) struct HandoffTests {
    private static let keys = 3_000

    /// Counts the loader calls on all peers.
    private final class Loads: Sendable {
        let count = Lock(0)

        func load(_ key: Int) -> String {
            count.withLock { $0 += 1 }
            return "loaded \(key)"
        }

        var value: Int { count.withLock { $0 } }
    }

    private func cache(_ peer: CachePeer, _ loads: Loads, copies: Int = 2, name: String = "c") -> Cache<Int, String> {
        peer.cache(name, key: Int.self, value: String.self, options: .reloadable().with(copies: copies, nearFor: .zero)) { loads.load($0) }
    }

    /// Adds a peer to the cluster, runs `body`, and then stops the peer gracefully.
    private func withAdditionalPeer(
        _ seed: CachePeer,
        _ loads: Loads,
        copies: Int = 2,
        configure: @escaping (inout CachePeerConfiguration) -> Void = { _ in },
        _ body: (CachePeer, Cache<Int, String>) async throws -> Void
    ) async throws {
        let peer = try CachePeer(configuration: testConfiguration(seeds: [try #require(seed.address)], configure))
        let cache = cache(peer, loads, copies: copies)
        try await withGracefulShutdown(peer) { try await body(peer, cache) }
    }

    private func fill(_ cache: Cache<Int, String>) async throws {
        for key in 0..<Self.keys {
            try await cache.set(key, "set \(key)")
        }
    }

    private func expectAll(_ cache: Cache<Int, String>, _ loads: Loads) async throws {
        var missing: [Int] = []
        for key in 0..<Self.keys where try await cache.get(key) != "set \(key)" {
            missing.append(key)
        }
        #expect(missing.count == 0, "of \(Self.keys) keys, the first missing ones are \(missing.prefix(5))")
        #expect(loads.value == 0)
    }

    /// A cache with invalid options has no index in the store. Dropping the invalid cache's entries must not drop the entries of the first
    /// valid cache by mistake.
    @Test func invalidCacheDoesNotDropEntriesOfOtherCaches() async throws {
        let keys = 400
        func entries(_ peers: [CachePeer]) -> [Int] {
            peers.map { $0.snapshot().caches["strict"]?.entries ?? 0 }
        }
        func add(to peer: CachePeer) -> Cache<Int, String> {
            defer { _ = peer.cache("fast", key: Int.self, value: String.self, options: .reloadable().with(copies: 1)) { _ in nil } }
            return peer.cache(
                "strict",
                key: Int.self,
                value: String.self,
                options: .strict
            ) { _ in nil }
        }
        try await withCluster(of: 3, configure: { $0.minimumPeers = 2 }) { peers in
            let caches = peers.map(add)
            for peer in peers {
                let bad = peer.cache("bad", key: Int.self, value: String.self, options: .reloadable().with(memoryMax: .bytes(1))) { _ in nil
                }
                try await expectError(.invalidConfiguration) { _ = try await bad.get(1) }
                #expect(peer.snapshot().caches["bad"] == nil)
            }
            try await eventually("all peers are voting") { peers.allSatisfy { $0.readiness.isReady } }
            for key in 0..<keys {
                try await caches[0].set(key, "set \(key)")
            }
            try await eventually("every key has three replicas") { entries(peers) == [keys, keys, keys] }
            let fourth = try CachePeer(configuration: testConfiguration(seeds: [try #require(peers[0].address)]) { $0.minimumPeers = 2 })
            _ = add(to: fourth)
            try await withGracefulShutdown(fourth) {
                let all = peers + [fourth]
                try await eventually("four members are ready") {
                    all.allSatisfy { $0.readiness.isReady && $0.snapshot().memberCount == 4 }
                }
                try await eventually("every key has three replicas") { entries(all).reduce(0, +) == 3 * keys }
            }
        }
    }

    /// Cache "c" has one replica, and cache "many" has three. When a fourth peer joins, an older peer hands off a slot's entries in cache
    /// "c". The older peer keeps the same slot's entries in cache "many". The test then raises the eviction watermarks, to simulate
    /// evictions from "many".
    ///
    /// When the fourth peer leaves, the entries of "c" return to the older peer. The raised watermarks must not reject those entries.
    @Test func watermarksOfOtherCachesDoNotRejectReturningEntries() async throws {
        let loads = Loads()
        let keys = 400
        try await withCluster(of: 3) { peers in
            let caches = peers.map { cache($0, loads, copies: 1) }
            for peer in peers {
                _ = cache(peer, loads, copies: 3, name: "many")
            }
            for key in 0..<keys {
                try await caches[0].set(key, "set \(key)")
            }
            func raiseWatermarks(_ peers: [CachePeer]) {
                for peer in peers {
                    let stamp = peer.cluster.makeStamp(above: .zero)
                    for slot in Slot.all {
                        for bucket in BucketIndex.all(of: slot) {
                            peer.engine.store.raiseWatermark(of: bucket, to: stamp)
                        }
                    }
                }
            }
            let fourth = try CachePeer(configuration: testConfiguration(seeds: [try #require(peers[0].address)]))
            let newest = self.cache(fourth, loads, copies: 1)
            _ = self.cache(fourth, loads, copies: 3, name: "many")
            try await withGracefulShutdown(fourth) {
                let all = peers + [fourth]
                try await eventually("four members are ready") {
                    all.allSatisfy { $0.readiness.isReady && $0.snapshot().memberCount == 4 && $0.snapshot().slotsOwed == 0 }
                }
                #expect(fourth.snapshot().caches["c"]?.entries ?? 0 > keys / 8)
                raiseWatermarks(all)
                try await newest.expect(0, "set 0")
            }
            try await eventually("three members are ready") {
                peers.allSatisfy { $0.readiness.isReady && $0.snapshot().memberCount == 3 }
            }
            for key in 0..<keys {
                try await caches[0].expect(key, "set \(key)")
            }
            #expect(loads.value == 0)
        }
    }

    @Test(arguments: [1, 2]) func joiningPeerReceivesItsEntries(copies: Int) async throws {
        let loads = Loads()
        try await withCluster(of: 2) { peers in
            let caches = peers.map { cache($0, loads, copies: copies) }
            try await fill(caches[0])
            try await withAdditionalPeer(peers[0], loads, copies: copies) { third, cache in
                try await eventually("three members are ready") {
                    third.readiness.isReady && third.snapshot().memberCount == 3 && peers[0].snapshot().memberCount == 3
                }
                #expect(third.snapshot().entries > Self.keys / 5)
                try await expectAll(cache, loads)
            }
        }
    }

    /// Entries that only the leaving peer stores are transferred to its successors before it stops.
    @Test(arguments: [1, 2], [Duration.zero, .milliseconds(20)]) func leavingPeerHandsOff(copies: Int, grace: Duration) async throws {
        let loads = Loads()
        try await withCluster(of: 2) { peers in
            let caches = peers.map { cache($0, loads, copies: copies) }
            try await withAdditionalPeer(peers[0], loads, copies: copies, configure: { $0.leaveGrace = grace }) { third, cache in
                try await eventually("three members are ready") {
                    ([third] + peers).allSatisfy { $0.readiness.isReady && $0.snapshot().memberCount == 3 }
                }
                try await fill(cache)
            }
            try await eventually("two members") { peers.allSatisfy { $0.snapshot().memberCount == 2 } }
            try await expectAll(caches[0], loads)
        }
    }

    /// Reading a key whose slot has not arrived yet moves that slot to the front of the transfer.
    @Test func readsDuringTransferDoNotCallLoader() async throws {
        let loads = Loads()
        try await withCluster(of: 2) { peers in
            let caches = peers.map { cache($0, loads) }
            try await fill(caches[0])
            // The transfer is slow enough that most entries have not arrived when they are read.
            try await withAdditionalPeer(peers[0], loads, configure: { $0.transferRate = .bytes(64 << 10) }) { third, cache in
                try await eventually("three members") { ([third] + peers).allSatisfy { $0.snapshot().memberCount == 3 } }
                for key in stride(from: 0, to: Self.keys, by: 3) {
                    try await cache.expect(key, "set \(key)")
                }
                #expect(loads.value == 0)
                #expect(third.cluster.counters.value(.warmHits) > 0)
            }
        }
    }

    /// Before two peers meet, each peer may have acted as the owner of all slots. Here, the joining peer reports that it has no entries, so
    /// the first peer's entries stay valid.
    @Test(arguments: [1, 2]) func joinOfSecondPeerCausesNoLoads(copies: Int) async throws {
        let loads = Loads()
        // Slow down the transfer, so that most reads happen before the key has moved to the second peer.
        let slowly: @Sendable (inout CachePeerConfiguration) -> Void = { $0.transferRate = .bytes(64 << 10) }
        try await withCluster(of: 1, configure: slowly) { peers in
            let first = peers[0]
            let caches = (cache(first, loads, copies: copies), silent: cacheWithoutLoader(first, copies: copies))
            try await fill(caches.0)
            try await fill(caches.silent)
            let second = try CachePeer(configuration: testConfiguration(seeds: [try #require(first.address)], slowly))
            let others = (cache(second, loads, copies: copies), silent: cacheWithoutLoader(second, copies: copies))
            try await withGracefulShutdown(second) {
                try await eventually("two members") { [first, second].allSatisfy { $0.snapshot().memberCount == 2 } }
                #expect(second.snapshot().slotsUnsettled > 0, "the test needs a transfer in progress")
                for key in stride(from: 0, to: Self.keys, by: 3) {
                    for cache in [caches.0, caches.silent, others.0, others.silent] {
                        try await cache.expect(key, "set \(key)")
                    }
                }
                #expect(loads.value == 0)
            }
        }
    }

    private func cacheWithoutLoader(_ peer: CachePeer, copies: Int) -> Cache<Int, String> {
        peer.cache("silent", key: Int.self, value: String.self, options: .reloadable().with(copies: copies, nearFor: .zero))
    }

    /// A peer that has released a slot does not know which of the slot's keys were removed. The peer must therefore answer "unknown"
    /// instead of "absent". It must do so even if it still stores the same slot for a strict cache.
    @Test(arguments: [false, true]) func peerWithoutSlotReportsItsKeysAsUnknown(isVoting: Bool) async throws {
        let loads = Loads()
        try await withCluster(of: 2, configure: { $0.minimumPeers = 2 }) { peers in
            let caches = peers.map { cache($0, loads, copies: 1) }
            if isVoting {
                let options = CacheOptions.strict
                for peer in peers {
                    _ = peer.cache("strict", key: Int.self, value: String.self, options: options)
                }
                try await eventually("all peers are voting") { peers.allSatisfy { $0.snapshot().slotsSilent == 0 } }
                #expect(Slot.all.allSatisfy { peers[0].engine.store.isStored($0) })
                #expect(Slot.all.allSatisfy { peers[1].engine.store.isStored($0) })
            }
            var unknown = 0
            for key in 0..<50 {
                let bytes = key.keyBytes
                let untyped = caches[0].untyped
                let hash = untyped.descriptor.hash(bytes)
                let isOwnedByOther = peers[1].cluster.table.routing.isOwned(hash)
                // The peer may need a moment to release the slot. It may still have the slot, because the peers kept two replicas of every
                // slot until this cache was registered with `copies: 1`.
                try await eventually(isOwnedByOther ? "the peer has the slot" : "the peer has released the slot") {
                    let fetched = await untyped.cluster.fetch(
                        untyped.descriptor.key(bytes),
                        of: untyped.descriptor,
                        from: peers[1].cluster.me,
                        timeout: .init(.seconds(5))
                    )
                    return switch fetched {
                    case .unknown:
                        !isOwnedByOther
                    case .absent:
                        isOwnedByOther
                    case .found, .refused:
                        false
                    }
                }
                if !isOwnedByOther {
                    unknown += 1
                }
                // The peer must also refuse to transfer the slot. If it sent an empty batch, the receiver would conclude that the slot is
                // empty, and the slot's keys would be lost.
                let canTransfer = { () async -> Bool in
                    let pull = PullRequest(slots: [Slot(hash: hash)], bucket: 0)
                    let digest = peers[0].cluster.table.routing.digest
                    return await peers[0].engine.replicator.send(
                        .pull(pull, since: .zero, placement: digest),
                        of: peers[1].cluster.me,
                        call: 0
                    )
                        != .noCopy
                }
                if isOwnedByOther {
                    try await eventually("the peer can transfer the slot", canTransfer)
                } else {
                    #expect(await !canTransfer())
                }
            }
            #expect(unknown > 0)
        }
    }

    /// A transfer batch must not restore a key that was removed at the new owner before the batch arrived.
    @Test func removalDuringTransferIsNotUndone() async throws {
        let loads = Loads()
        try await withCluster(of: 2) { peers in
            let caches = peers.map { cache($0, loads) }
            try await fill(caches[0])
            try await withAdditionalPeer(peers[0], loads, configure: { $0.transferRate = .bytes(256 << 10) }) { third, cache in
                try await eventually("three members") { ([third] + peers).allSatisfy { $0.snapshot().memberCount == 3 } }
                for key in 0..<100 {
                    try await cache.remove(key)
                }
                try await eventually("the new peer is ready") { third.readiness.isReady }
                for key in 0..<100 {
                    try await cache.expect(key, "loaded \(key)")
                }
                for key in 100..<Self.keys {
                    try await cache.expect(key, "set \(key)")
                }
                #expect(loads.value == 100)
            }
        }
    }

    /// The owner notifies the replica of the slots in which it missed writes, and the replica fetches them again.
    @Test func replicaFetchesMissedWrites() async throws {
        let loads = Loads()
        try await withCluster(of: 2) { peers in
            let caches = peers.map { cache($0, loads) }
            try await fill(caches[0])
            try await eventually("both peers store all keys") { peers.allSatisfy { $0.snapshot().entries >= Self.keys } }
            // Write directly to the owner's store, so that the replica misses these writes.
            let engine = peers[0].engine
            let untyped = caches[0].untyped
            let pulled = peers[1].cluster.counters.value(.bytesPulled)
            var changed: [Int] = []
            for key in 0..<Self.keys where changed.count < 50 {
                let bytes = key.keyBytes
                let hash = untyped.descriptor.hash(bytes)
                guard engine.cluster.routing.isOwned(hash) else { continue }
                let content: Content =
                    changed.count.isMultiple(of: 2) ? .tombstone() : .value(.init(string: "new \(key)"), ttl: nil, isFill: false)
                _ = untyped.owner.store(KeyOwner.Write(content: content), to: untyped.descriptor.key(bytes))
                engine.replicator.missed(hash, by: peers[1].cluster.me)
                changed.append(key)
            }
            try await eventually("the replica has fetched the missed writes") {
                changed.enumerated().allSatisfy { position, key in
                    let stored = caches[1].untyped.entries.storedValue(caches[1].untyped.descriptor.key(key.keyBytes))
                    return position.isMultiple(of: 2) ? stored == nil : stored?.bytes == .init(string: "new \(key)")
                }
            }
            try await eventually("the transfer is counted") { peers[1].cluster.counters.value(.bytesPulled) > pulled }
            try await eventually("all peers are ready") { peers.allSatisfy { $0.readiness.isReady } }
        }
    }

    /// Caches with different numbers of replicas share the same slots.
    @Test func cachesWithDifferentReplicaCountsMoveTogether() async throws {
        let loads = Loads()
        try await withCluster(of: 2) { peers in
            let ones = peers.map { cache($0, loads, copies: 1, name: "one") }
            let twos = peers.map { cache($0, loads, copies: 2, name: "two") }
            try await fill(ones[0])
            try await fill(twos[1])
            let third = try CachePeer(configuration: testConfiguration(seeds: [try #require(peers[0].address)]))
            let one = cache(third, loads, copies: 1, name: "one")
            let two = cache(third, loads, copies: 2, name: "two")
            try await withGracefulShutdown(third) {
                try await eventually("three members are ready") {
                    ([third] + peers).allSatisfy { $0.readiness.isReady && $0.snapshot().memberCount == 3 }
                }
                try await expectAll(one, loads)
                try await expectAll(two, loads)
            }
            try await eventually("two members") { peers.allSatisfy { $0.snapshot().memberCount == 2 && $0.readiness.isReady } }
            try await expectAll(ones[0], loads)
            try await expectAll(twos[0], loads)
        }
    }

    /// Values that do not fit in a transfer batch are sent separately.
    @Test func largeValuesAreHandedOff() async throws {
        let loads = Loads()
        let long = String(repeating: "x", count: 400_000)
        try await withCluster(of: 1) { peers in
            let cache = cache(peers[0], loads, copies: 1)
            for key in 0..<20 {
                try await cache.set(key, long + "\(key)")
            }
            try await withAdditionalPeer(peers[0], loads, copies: 1) { second, copy in
                try await eventually("the second peer has joined and is ready") {
                    second.readiness.isReady && second.snapshot().memberCount == 2
                }
                #expect(second.snapshot().entries > 0)
                for key in 0..<20 {
                    try await copy.expect(key, long + "\(key)")
                }
                #expect(loads.value == 0)
            }
        }
    }
}
