import PeerCacheTestTools
import PeerCacheTestTraits
import PeerCacheTesting
import PeerCacheWireSamples
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Tests near-cache entries that outlive `nearFor`, which is one second here. All durations are virtual.
@Suite(.simulated, .timeLimit(.minutes(3))) struct NearRenewalTests {
    private typealias Strings = Cache<Int, String>

    private func caches(
        _ peers: [CachePeer],
        _ options: CacheOptions = .reloadable(),
        loader: (@Sendable (Int) async throws -> String?)? = nil
    ) async throws -> [Strings] {
        let caches = peers.map { $0.cache("near", key: Int.self, value: String.self, options: options, loader: loader) }
        try await eventually("all peers are ready") { peers.allSatisfy(\.readiness.isReady) }
        return caches
    }

    private func key(ownedBy peer: CachePeer, _ cache: Strings) throws -> Int {
        try #require((0..<1000).first { peer.cluster.routing.isOwned(cache.untyped.descriptor.hash($0.keyBytes)) })
    }

    /// Calls `body` every 50 ms.
    private func repeating(seconds: Double, _ body: () async throws -> Void) async throws {
        for _ in 0..<Int(seconds * 20) {
            try await body()
            try await ClusterClock.sleep(for: .milliseconds(50))
        }
    }

    /// Reads a key until its entry is kept alive by renewals.
    private func warm(_ cache: Strings, _ key: Int, _ value: String) async throws {
        try await repeating(seconds: 1.5) { try await cache.expect(key, value) }
        try await repeating(seconds: 1.5) { #expect(cache.nearValue(key) == value) }
    }

    @Test func entriesOutliveNearForAtReadersAndAtTheOwner() async throws {
        try await withCluster(of: 3) { peers in
            let caches = try await caches(peers)
            for key in 0..<30 {
                try await caches[1].set(key, "value")
            }
            try await repeating(seconds: 1.5) {
                for key in 0..<30 {
                    try await caches[0].expect(key, "value")
                }
            }
            try await repeating(seconds: 5) {
                for key in 0..<30 {
                    #expect(caches[0].nearValue(key) == "value")
                }
            }
            #expect((20...45).contains(peers[0].cluster.counters.value(.nearRenewals)), "about three per second to each of two owners")
            try await caches[2].set(7, "new")
            try await ClusterClock.sleep(for: .milliseconds(5))
            try await caches[0].expect(7, "new")
        }
    }

    @Test func idlePeersStopRenewingAndKeepTheirEntries() async throws {
        try await withCluster(of: 2) { peers in
            let caches = try await caches(peers)
            let key = try key(ownedBy: peers[1], caches[0])
            var renewals: [UInt64] { peers.map { $0.cluster.counters.value(.nearRenewals) } }
            try await caches[0].set(key, "value")
            try await ClusterClock.sleep(for: .seconds(3))
            #expect(renewals == [0, 0])
            try await warm(caches[0], key, "value")
            try await ClusterClock.sleep(for: NearLease.creditMax.duration)
            let before = renewals
            try await ClusterClock.sleep(for: .seconds(3))
            #expect(renewals == before)
            #expect(caches[0].nearValue(key) == nil)
            // That read has started the renewals again, without waiting for a tick.
            #expect(renewals[0] == before[0] + 1)
            try await ClusterClock.sleep(for: .milliseconds(5))
            #expect(caches[0].nearValue(key) == "value")
        }
    }

    @Test func readerThatCannotReachTheOwnerStopsAfterNearFor() async throws {
        try await withCluster(of: 3) { peers in
            let caches = try await caches(peers)
            let key = try key(ownedBy: peers[1], caches[0])
            try await caches[1].set(key, "old")
            try await warm(caches[0], key, "old")
            try peers[0].setLink(to: peers[1], isBlocked: true)
            try await caches[1].set(key, "new")
            #expect(caches[0].nearValue(key) == "old", "the reader has not noticed anything yet")
            try await repeating(seconds: 1) { _ = caches[0].nearValue(key) }
            try await repeating(seconds: 1) { #expect(caches[0].nearValue(key) == nil) }
            try peers[0].setLink(to: peers[1], isBlocked: false)
            try await repeating(seconds: 1) { #expect(caches[0].nearValue(key) == nil) }
        }
    }

    /// Makes a reader send renewals to an owner for a while, by reading another cache. Reading the key under test would report it to the
    /// owner, which would then invalidate it, whether or not the reader had been told of the change.
    private func renew(at reader: CachePeer, from owner: CachePeer, seconds: Double) async throws {
        let cache = reader.cache("other", key: Int.self, value: String.self)
        let key = try key(ownedBy: owner, cache)
        try await repeating(seconds: seconds) { try await cache.expect(key, "other") }
    }

    private func registerOtherCache(_ peers: [CachePeer]) {
        for peer in peers {
            _ = peer.cache("other", key: Int.self, value: String.self) { _ in "other" }
        }
    }

    /// The owner sends no invalidations for these removals, because the caller contacts every member itself.
    @Test(arguments: [false, true]) func readerLearnsOfMissedBulkRemovalFromTheOwner(isTagged: Bool) async throws {
        try await withCluster(of: 3) { peers in
            registerOtherCache(peers)
            let caches = try await caches(peers)
            let key = try key(ownedBy: peers[1], caches[0])
            try await caches[0].set(key, "old", tags: ["tag"])
            try await renew(at: peers[0], from: peers[1], seconds: 2)
            #expect(caches[0].nearValue(key) == "old")
            try await renew(at: peers[0], from: peers[1], seconds: 0.5)
            try peers[0].setLink(to: peers[2], isBlocked: true)
            async let removal: Void? = try? isTagged ? caches[2].removeAll(tagged: "tag") : caches[2].removeAll()
            // The caller first waits one second for the reader's clock.
            try await renew(at: peers[0], from: peers[1], seconds: 2)
            #expect(caches[0].nearValue(key) == nil)
            try peers[0].setLink(to: peers[2], isBlocked: false)
            _ = await removal
        }
    }

    @Test func ownerPassesOnATagRemovalThatItLearnedFromAnotherOwner() async throws {
        try await withCluster(of: 3) { peers in
            registerOtherCache(peers)
            let caches = try await caches(peers)
            let key = try key(ownedBy: peers[1], caches[0])
            try await caches[0].set(key, "old", tags: ["tag"])
            async let second: Void = renew(at: peers[1], from: peers[2], seconds: 3)
            async let first: Void = renew(at: peers[0], from: peers[1], seconds: 3)
            try await ClusterClock.sleep(for: .milliseconds(1500))
            let tags = try #require(caches[1].untyped.entries.storedValue(caches[1].untyped.descriptor.key(key.keyBytes))).tags.tags
            caches[2].untyped.bulkRemover.removeLocally(tags.map { TagRemovalRecord(tag: $0, clock: peers[2].cluster.now.clock) })
            _ = try await (first, second)
            #expect(caches[1].peek(key) == nil)
            #expect(caches[0].nearValue(key) == nil)
        }
    }

    @Test func ownerThatMayHaveBeenReplacedDoesNotExtendItsOwnEntries() async throws {
        try await withCluster(of: 3) { peers in
            let caches = try await caches(peers)
            let key = try key(ownedBy: peers[0], caches[0])
            try await caches[0].set(key, "value")
            try await warm(caches[0], key, "value")
            for other in peers[1...] {
                try peers[0].setLink(to: other, isBlocked: true)
            }
            // The lease allows writes for another half second.
            try await repeating(seconds: 1.5) { _ = caches[0].nearValue(key) }
            try await repeating(seconds: 0.5) { #expect(caches[0].nearValue(key) == nil) }
            for other in peers[1...] {
                try peers[0].setLink(to: other, isBlocked: false)
            }
        }
    }

    /// The owner returns the value in place of the failed load's result, but does not register the caller as a reader.
    @Test func valueReturnedAfterAFailedLoadIsNotNearCached() async throws {
        struct Failure: Error {}
        try await withCluster(of: 2) { peers in
            let owner = try await caches([peers[1]], .reloadable().with(copies: 1))[0]
            let key = try key(ownedBy: peers[1], owner)
            let reader = try await caches([peers[0]], .reloadable().with(copies: 1)) { key in
                try await owner.set(key, "old")
                throw Failure()
            }[0]
            try await reader.expect(key, "old")
            try await owner.set(key, "new")
            try await ClusterClock.sleep(for: .milliseconds(5))
            try await reader.expect(key, "new")
        }
    }

    @Test func loadThatStoresNothingInvalidatesEntriesOfAnEvictedValue() async throws {
        let rows = Rows()
        try await withCluster(of: 2) { peers in
            let caches = try await caches(peers) { rows.query($0) }
            let key = try key(ownedBy: peers[1], caches[0])
            let owner = caches[1].untyped
            rows.set(key, "row")
            try await caches[0].expect(key, "row")
            owner.descriptor.key(key.keyBytes).withView {
                _ = owner.entries.store.drop(owner.descriptor.id($0.hash), $0.bytes.bytes, below: nil)
            }
            rows.set(key, nil)
            try await caches[1].expect(key, nil)
            try await ClusterClock.sleep(for: .milliseconds(5))
            #expect(caches[0].nearValue(key) == nil)
        }
    }

    @Test func hotKeyStaysRegisteredWhileColdKeysFillTheSharerDirectory() async throws {
        try await withCluster(of: 2, configure: { $0.memory = .megabytes(2) }) { peers in
            let caches = try await caches(peers) { _ in "value" }
            let hot = try key(ownedBy: peers[1], caches[0])
            try await warm(caches[0], hot, "value")
            // Each set of the directory has four entries. The other keys in the hot key's set are registered a second apart.
            let hash = caches[0].untyped.descriptor.hash(hot.keyBytes)
            let reader = peers[0].cluster.me
            for number in 1...5 as ClosedRange<UInt64> {
                _ = peers[1].engine.coherence.registerReader(hash ^ number << 40, .zero, with: reader, nearFor: .seconds(1))
                try await repeating(seconds: 1) { #expect(caches[0].nearValue(hot) == "value") }
            }
            #expect(peers[1].snapshot().sharersDisplaced == 2)
        }
    }

    /// A reader can miss both placements, so it relies on the owner to tell it that another peer has served the slots in between.
    @Test func ownerReportsSlotsThatItLostAndRegained() async throws {
        try await withTestCluster(2, configure: { $0 = testConfiguration() }) { cluster in
            let peers = cluster.peers
            let owner = peers[1].cluster.me
            let coherence = peers[1].engine.coherence
            let position = coherence.confirmation(for: peers[0].cluster.me, after: 0).position
            let before = peers[0].cluster.routing.placement
            let third = try await cluster.join()
            let during = third.cluster.routing.placement
            try await cluster.stop(third)
            let moved = SlotSet(Slot.all.filter { before.owner(of: $0) == owner && during.owner(of: $0) != owner })
            let lost = coherence.confirmation(for: peers[0].cluster.me, after: position).lostSlots
            #expect(moved.count > 1000)
            #expect(moved.subtracting(lost).isEmpty)
        }
    }

    @Test func readerSuspendsOnlyTheEntriesOfLostSlots() async throws {
        try await withCluster(of: 2) { peers in
            let cache = try await caches(peers)[0]
            let keys = Array((0..<100).filter { peers[1].cluster.routing.isOwned(cache.untyped.descriptor.hash($0.keyBytes)) }.prefix(2))
            for key in keys {
                try await cache.set(key, "value")
            }
            try await repeating(seconds: 2) {
                for key in keys {
                    try await cache.expect(key, "value")
                }
            }
            peers[1].engine.coherence.stoppedServing([cache.untyped.descriptor.key(keys[0].keyBytes).slot])
            var values: [String?] = []
            try await repeating(seconds: 0.75) {
                #expect(cache.nearValue(keys[1]) == "value")
                values.append(cache.nearValue(keys[0]))
            }
            #expect(values.contains(nil))
            #expect(values.last == "value")
        }
    }

    @Test func delayedResponseDoesNotStartANewLifetime() async throws {
        try await withTestCluster(3, configure: { $0 = testConfiguration() }) { cluster in
            let peers = cluster.peers
            let caches = try await caches(peers)
            let key = try key(ownedBy: peers[1], caches[0])
            try await caches[1].set(key, "old")
            let untyped = caches[0].untyped
            let hashed = untyped.descriptor.key(key.keyBytes)
            let token = untyped.nearCache.nearToken(hashed.hash)
            let found = try #require(try await untyped.client.read(hashed))
            try await cluster.pause(peers[0])
            try await caches[1].set(key, "new")
            try await ClusterClock.sleep(for: .seconds(1))
            #expect(caches[0].value(of: found, hashed, token: token) == "old")
            #expect(caches[0].nearValue(key) == nil)
            try await cluster.resume(peers[0])
        }
    }

    @Test func entriesEndWithTheirTTL() async throws {
        try await withCluster(of: 2) { peers in
            let caches = try await caches(peers)
            let key = try key(ownedBy: peers[1], caches[0])
            try await caches[1].set(key, "value", ttl: .milliseconds(3500))
            let end = ClusterClock.monotonicNow.roundedDownToMilliseconds + .milliseconds(3500)
            try await warm(caches[0], key, "value")
            try await eventually("the value expires") { caches[0].nearValue(key) == nil }
            #expect(ClusterClock.monotonicNow.roundedDownToMilliseconds <= end + .milliseconds(100))
        }
    }

    @Test(arguments: [0, 1]) func nearHitsTriggerRefreshes(owner: Int) async throws {
        let rows = Rows()
        try await withCluster(of: 2) { peers in
            let caches = try await caches(peers, .reloadable(ttl: .seconds(6)).with(refreshAt: 0.5)) { key in
                try await ClusterClock.sleep(for: .milliseconds(200))
                return rows.query(key)
            }
            let key = try key(ownedBy: peers[owner], caches[0])
            rows.set(key, "row")
            try await caches[0].expect(key, "row")
            try await repeating(seconds: 10) {
                let start = ClusterClock.monotonicNow.roundedDownToMilliseconds
                try await caches[0].expect(key, "row")
                #expect(ClusterClock.monotonicNow.roundedDownToMilliseconds - start < .milliseconds(100), "no read waits for the loader")
            }
            #expect(rows.queries >= 2)
        }
    }

    @Test func nearHitsProtectAValueFromEvictionOnAllReplicas() async throws {
        try await withCluster(
            of: 3,
            configure: {
                $0.memory = .megabytes(2)
                $0.eviction = .lru
            }
        ) { peers in
            let caches = try await caches(peers, .reloadable().with(copies: 3))
            let hot = try key(ownedBy: peers[1], caches[0])
            let cold = -1
            for key in [hot, cold] {
                try await caches[1].set(key, "value")
            }
            try await warm(caches[0], hot, "value")
            // The writes replace the stores' contents about every four seconds.
            var next = 1000
            try await repeating(seconds: 12) {
                next += 1
                try await caches[2].set(next, String(repeating: "x", count: 15_000))
                #expect(caches[0].nearValue(hot) == "value")
            }
            func isStored(_ key: Int) -> [Bool] {
                caches.map { $0.untyped.descriptor.key(key.keyBytes).withView($0.untyped.entries.storedInfo) != nil }
            }
            #expect(isStored(hot) == [true, true, true])
            #expect(isStored(cold) == [false, false, false])
        }
    }

    @Test func valueThatTheOwnerHasLostIsLoadedAgain() async throws {
        let rows = Rows()
        try await withCluster(of: 2) { peers in
            let caches = try await caches(peers) { rows.query($0) }
            let key = try key(ownedBy: peers[1], caches[0])
            rows.set(key, "row")
            try await warm(caches[0], key, "row")
            let owner = caches[1].untyped
            owner.descriptor.key(key.keyBytes).withView {
                _ = owner.entries.store.drop(owner.descriptor.id($0.hash), $0.bytes.bytes, below: nil)
            }
            try await repeating(seconds: 2) { try await caches[0].expect(key, "row") }
            #expect(rows.queries == 2)
        }
    }

    @Test func hotKeysAreNamedAtALowReadRate() async throws {
        try await withCluster(of: 2) { peers in
            let cache = try await caches(peers)[0]
            for key in 0..<200 {
                try await cache.set(key, "value")
            }
            var next = 0
            try await repeating(seconds: 10) {
                for _ in 0..<15 {
                    next += 1
                    _ = try await cache.get(next % 200)
                }
                for _ in 0..<10 {
                    _ = try await cache.get(7)
                }
            }
            let hottest = try #require(peers[0].engine.hotKeys.top(1).first)
            #expect(hottest.key.bytes == 7.keyBytes, "\(hottest.share)")
            #expect((0.25...0.55).contains(hottest.share), "\(hottest.share)")
        }
    }

    @Test func strictCacheDoesNotRenewEntries() async throws {
        try await withCluster(of: 3, configure: { $0.minimumPeers = 2 }) { peers in
            let caches = try await caches(peers, .strict.with(nearFor: .seconds(1)))
            try await eventually("the value is stored") { (try? await caches[1].set(1, "value")) != nil }
            try await caches[0].expect(1, "value")
            #expect(caches[0].nearValue(1) == "value")
            try await ClusterClock.sleep(for: .seconds(1))
            try await repeating(seconds: 1) { #expect(caches[0].nearValue(1) == nil) }
            #expect(peers[0].cluster.counters.value(.nearRenewals) == 0)
        }
    }

    @Test func entriesAreDroppedWhenTheOwnerRegistersTheCacheWithoutANearCache() async throws {
        try await withCluster(of: 2) { peers in
            let cache = try await caches([peers[0]])[0]
            let key = try key(ownedBy: peers[1], cache)
            try await eventually("the value is stored") { (try? await cache.set(key, "old")) != nil }
            try await warm(cache, key, "old")
            try await caches([peers[1]], .reloadable().with(nearFor: .zero))[0].set(key, "new")
            try await ClusterClock.sleep(for: .milliseconds(5))
            #expect(cache.nearValue(key) == nil)
        }
    }

    @Test func entriesExpireAfterNearForIfRenewalsFail() async throws {
        try await withCluster(of: 1) { peers in
            let cache = try await caches(peers)[0]
            try await ScriptedPeer.join(
                peers[0],
                weight: 1,
                script: { [.renewNear: .overloaded, .readClock: .ok][$0] },
                answer: { request, connection in
                    guard request.kind == .get else { return false }
                    var response = WireResponse(id: request.id, status: .ok)
                    response.stamp = Stamp(clock: ClockReading(at: WallTime(milliseconds: 1)), origin: 1)
                    response.nearNumber = 5
                    Array("v".utf8).withUnsafeBytes {
                        response.value = $0
                        connection.respond(response)
                    }
                    return true
                }
            ) { owner, _ in
                try await eventually("the owner is in the placement") { peers[0].cluster.routing.placement.index(of: owner.id) != nil }
                let key = try #require(
                    (0..<100).first { peers[0].cluster.routing.owner(cache.untyped.descriptor.hash($0.keyBytes)) == owner.id }
                )
                try await repeating(seconds: 4.5) { try await cache.expect(key, "v") }
                #expect(owner.count(of: .get) == 5)
                #expect(owner.count(of: .renewNear) > 0)
            }
        }
    }

    @Test func malformedRenewalIsRejected() async throws {
        try await withCluster(of: 2) { peers in
            let response = await peers[0].cluster.call(
                peers[1].cluster.me,
                Message(.renewNear, body: [0xFF, 0xFF]),
                timeout: peers[0].cluster.defaultTimeout
            )
            #expect(response.status == .malformed)
        }
    }

    /// Runs the whole engine through random pauses, blocked links and partitions. A cache with one copy has no replica that could bring
    /// back an old value, so every stale read is the near cache's.
    @Test(arguments: Seeds.sweep(1...3)) func noHitIsStaleForLongerThanNearFor(seed: UInt64) async throws {
        try await withTestCluster(4, configure: { $0 = testConfiguration() }) { cluster in
            let peers = cluster.peers
            let caches = try await caches(peers, .reloadable().with(copies: 1))
            let keys = 0..<12
            /// For each key, the time at which each version was overwritten.
            let overwritten = Lock<[Int: [Int: MonotonicTime]]>([:])
            try await withThrowingTaskGroup(of: Void.self) { group in
                defer { group.cancelAll() }
                for key in keys {
                    group.addTask { @Sendable in
                        var random = SeededRandom(seed: seed * 100 + UInt64(key))
                        var current: Int?
                        for version in 1... {
                            if (try? await caches[Int.random(in: 0..<4, using: &random)].set(key, "\(version)")) != nil {
                                if let current {
                                    overwritten.withLock {
                                        $0[key, default: [:]][current] = ClusterClock.monotonicNow.roundedDownToMilliseconds
                                    }
                                }
                                current = version
                            }
                            try await ClusterClock.sleep(for: .milliseconds(Int.random(in: 500..<6000, using: &random)))
                        }
                    }
                }
                for cache in caches {
                    group.addTask {
                        try await repeating(seconds: 600) {
                            for key in keys {
                                _ = try? await cache.get(key)
                            }
                        }
                    }
                    group.addTask { @Sendable in
                        try await repeating(seconds: 600) {
                            for key in keys {
                                guard let version = cache.nearValue(key).flatMap({ Int($0) }) else { continue }
                                let now = ClusterClock.monotonicNow.roundedDownToMilliseconds
                                let since = overwritten.withLock { $0[key]?[version] } ?? now
                                #expect(now <= since + .seconds(1), "PEERCACHE_SEED=\(seed): key \(key), version \(version)")
                            }
                        }
                    }
                }
                var random = SeededRandom(seed: seed)
                for fault in [0, 1, 2].shuffled(using: &random) {
                    try await ClusterClock.sleep(for: .seconds(3))
                    let victims = peers.shuffled(using: &random)
                    let duration = Duration.milliseconds(Int.random(in: 1500..<9000, using: &random))
                    let links = fault == 0 ? [] : fault == 1 ? [victims[1]] : Array(victims.dropFirst())
                    if fault == 0 {
                        try await cluster.pause(victims[0])
                    }
                    for other in links {
                        try victims[0].setLink(to: other, isBlocked: true)
                    }
                    try await ClusterClock.sleep(for: duration)
                    for other in links {
                        try victims[0].setLink(to: other, isBlocked: false)
                    }
                    if fault == 0 {
                        try await cluster.resume(victims[0])
                    } else {
                        try await cluster.settle()
                    }
                }
                try await ClusterClock.sleep(for: .seconds(3))
            }
            #expect(peers.allSatisfy { $0.cluster.counters.value(.nearRenewals) > 20 })
        }
    }
}
