import NIOCore
@testable import PeerCache
@testable import PeerCacheEngine
import PeerCacheCore
import PeerCacheMembership
import PeerCacheProtocol
@testable import PeerCacheTransport
import Testing
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// A thread-safe number that a test changes while a scripted peer reads it.
private final class Number: Sendable {
    private let state: Lock<UInt64>

    init(_ value: UInt64) {
        state = Lock(value)
    }

    var value: UInt64 {
        get { state.withLock { $0 } }
        set { state.withLock { $0 = newValue } }
    }
}

/// Tests near-cache invalidation. Entries live for an hour here, so an entry disappears only if its owner invalidates it or the reader
/// detects a lost invalidation.
@Suite(.simulated, .timeLimit(.minutes(2))) struct NearCoherenceTests {
    private static let options = CacheOptions.reloadable().with(copies: 1, nearFor: .seconds(3600), nearSampling: 1)

    /// Registers the cache on each peer, and waits for the slot transfers that the registration starts. Peers create no near-cache entries
    /// until those transfers have finished.
    private func caches(
        _ peers: [CachePeer],
        loader: (@Sendable (Int) async throws -> String?)? = nil
    ) async throws -> [Cache<Int, String>] {
        let caches = peers.map { $0.cache("near", key: Int.self, value: String.self, options: Self.options, loader: loader) }
        try await eventually("all peers are ready") { peers.allSatisfy(\.readiness.isReady) }
        return caches
    }

    /// Returns the keys in `range` that `peer` owns.
    private func keys(of peer: CachePeer, _ cache: Cache<Int, String>, in range: Range<Int>) async throws -> [Int] {
        var owned: [Int] = []
        for key in range where try await cache.explain(key).owner == peer.id {
            owned.append(key)
        }
        return owned
    }

    @Test func onlyPeersWithNearEntryReceiveInvalidation() async throws {
        try await withCluster(of: 3) { peers in
            let caches = try await caches(peers)
            let key = try #require(try await keys(of: peers[0], caches[0], in: 0..<50).first)
            try await caches[0].set(key, "old")
            try await caches[1].expect(key, "old")
            try await caches[0].set(key, "new")
            try await eventually("the near-cache entry is invalidated") { try await caches[1].get(key) == "new" }
            #expect(peers[0].snapshot().invalidationsSent == 1)
            #expect(peers[1].snapshot().invalidationsReceived == 1)
            #expect(peers[2].snapshot().invalidationsReceived == 0)
            // Also cover a removal by a third peer, and a write by the reader itself.
            try await caches[2].remove(key)
            try await eventually("the near-cache entry is invalidated") { try await caches[1].get(key) == nil }
            try await caches[1].set(key, "own")
            #expect(caches[1].peek(key) == "own")
            try await caches[2].set(key, "theirs")
            for cache in caches {
                try await eventually("all peers read the last value") { try await cache.get(key) == "theirs" }
            }
        }
    }

    @Test func nearEntriesFromGetManyAreInvalidated() async throws {
        try await withCluster(of: 2) { peers in
            let caches = try await caches(peers)
            let keys = try await keys(of: peers[0], caches[0], in: 0..<100)
            for key in keys {
                try await caches[0].set(key, "old")
            }
            _ = try await caches[1].getMany(keys)
            for key in keys {
                #expect(caches[1].peek(key) == "old")
            }
            for key in keys {
                try await caches[0].set(key, "new")
            }
            for key in keys {
                try await eventually("key \(key)") { try await caches[1].get(key) == "new" }
            }
        }
    }

    /// The owner reads a value without taking the store's lock. A write then replaces the value before the owner has finished its response.
    /// The reader must receive an invalidation.
    @Test(arguments: [3, 5000]) func valueReplacedDuringReadIsInvalidated(bytes: Int) async throws {
        try await withCluster(of: 2) { peers in
            let caches = try await caches(peers)
            let untyped = caches[0].untyped
            let key = untyped.descriptor.key(try #require(try await keys(of: peers[0], caches[0], in: 0..<50).first).keyBytes)
            @Sendable func write(_ letter: UInt8) -> Bool {
                let value = Content.value(ByteBuffer(repeating: letter, count: bytes), ttl: nil, isFill: false)
                return if case .replicate = untyped.owner.store(KeyOwner.Write(content: value), to: key).step {
                    true
                } else {
                    false
                }
            }
            let reader = try #require(PeerID(peers[1].id).flatMap { peers[0].cluster.directory.connection(to: $0) })
            try #require(write(1))
            key.withView { key in
                var wire = WireRequest(kind: .get, cache: UnsafeRawBufferPointer(start: nil, count: 0))
                wire.id = .max
                wire.key = key.bytes  // No caller waits for this ID.
                let request = CacheRequest(IncomingMessage(wire, on: reader), cache: untyped, callers: peers[0].engine.callers)
                let isAnswered = untyped.responder.respondWithStoredValue(to: request, usesNear: true) { write(2) }
                #expect(isAnswered)
                #expect(peers[0].snapshot().invalidationsSent == 1)
            }
        }
    }

    /// When the owner evicts a value, other peers keep their near-cache entries for it. If the owner then loads the key again, it must
    /// invalidate those entries.
    @Test func loadInvalidatesOlderNearEntries() async throws {
        let row = Lock("old")
        try await withCluster(of: 2, configure: { $0.memory = .megabytes(2) }) { peers in
            let caches = try await caches(peers) { _ in row.withLock { $0 } }
            let keys = try await keys(of: peers[0], caches[0], in: 0..<600)
            let key = try #require(keys.first)
            try await caches[1].expect(key, "old")
            row.withLock { $0 = "new" }
            let filler = String(repeating: "x", count: 20_000)
            for other in keys.dropFirst() {
                try await caches[0].set(other, filler)
            }
            try #require(try await caches[0].explain(key).isHeld == false)
            #expect(caches[1].peek(key) == "old")
            try await caches[0].expect(key, "new")
            try await eventually("the older near-cache entry is invalidated") { try await caches[1].get(key) == "new" }
        }
    }

    @Test func newOwnerInvalidatesNearEntriesFromFormerOwner() async throws {
        try await withCluster(of: 2) { peers in
            let caches = try await caches(peers)
            var before: [Int: String] = [:]
            for key in 0..<300 {
                try await caches[1].set(key, "old")
                for cache in caches {
                    try await cache.expect(key, "old")
                }
                before[key] = try await caches[0].explain(key).owner
            }
            try await withRunningPeer(testConfiguration(seeds: [try #require(peers[0].address)])) { third in
                let thirdCache = try await self.caches([third])[0]
                try await eventually("all agree on three members") {
                    ([third] + peers).allSatisfy { $0.snapshot().memberCount == 3 && $0.readiness.isReady }
                }
                var moved = 0
                var cached = 0
                for key in 0..<300 {
                    if try await caches[0].explain(key).owner == before[key] {
                        if caches[0].peek(key) == "old" {
                            cached += 1
                        }
                        continue
                    }
                    moved += 1
                    try await thirdCache.set(key, "new")
                    try await eventually("key \(key)") { try await caches[0].get(key) == "new" }
                }
                #expect(moved > 50, "\(moved) keys changed owner; \(cached) of the others stayed in the near cache")
                #expect(cached > 100, "\(moved) keys changed owner; \(cached) of the others stayed in the near cache")
            }
        }
    }

    @Test func ownerInvalidatesNearEntriesWhenReaderTableIsFull() async throws {
        try await withCluster(of: 2, configure: { $0.memory = .megabytes(2) }) { peers in
            let caches = try await caches(peers)
            // The owner uses 1/64 of its 2 MiB for the table that tracks near-cache entries, so the table has room for 1,024 entries. The
            // reader's near cache holds about 1,700 entries, so the owner's table fills up first.
            let keys = try await keys(of: peers[0], caches[0], in: 0..<3200)
            for key in keys {
                try await caches[0].set(key, "old")
            }
            for key in keys {
                try await caches[1].expect(key, "old")
            }
            try await eventually("near-cache entries are invalidated") { peers[1].snapshot().invalidationsReceived > 100 }
            let cached = keys.filter { caches[1].peek($0) != nil }.count
            #expect(cached > 500, "\(cached) of \(keys.count)")
            #expect(cached <= 1024, "\(cached) of \(keys.count)")
            #expect(peers[0].snapshot().sharersDisplaced > 100)
            for key in keys {
                try await caches[0].set(key, "new")
            }
            for key in keys {
                try await eventually("key \(key)") { try await caches[1].get(key) == "new" }
            }
        }
    }

    @Test func removeAllDropsNearEntriesOnAllPeers() async throws {
        try await withCluster(of: 3) { peers in
            let caches = try await caches(peers)
            for key in 0..<60 {
                try await caches[0].set(key, "old")
                for cache in caches {
                    try await cache.expect(key, "old")
                }
            }
            try await caches[1].removeAll()
            for key in 0..<60 {
                for cache in caches {
                    try await cache.expect(key, nil)
                }
            }
        }
    }

    @Test func strictCachesDisableNearCacheByDefault() {
        #expect(CacheOptions.reloadable().effectiveNearFor == .seconds(1))
        #expect(CacheOptions.strict.effectiveNearFor == .zero)
        #expect(CacheOptions.strict.with(nearFor: .seconds(2)).effectiveNearFor == .seconds(2))
    }

    // MARK: Scripted owner

    private static func hash(_ key: Int) throws -> UInt64 {
        let security = HandshakeSecurity.sharedSecret(try KeyRing(current: ClusterSecret("a secret of the tests, long enough")))
        let secret = try HashKey(nil, security: security, cluster: "test").hashSecret(cache: "near")
        return key.withKeyBytes { secret.hash($0) }
    }

    /// Runs `body` with a scripted owner and two of its keys, both of which are already in the near cache.
    ///
    /// The owner answers every read with the value "v" and stamp 1. Each response also carries an invalidation sequence number, which
    /// `body` can change through its `Number` argument. When asked for a key's current stamp, the owner reports `ownerClock`.
    private func withScriptedOwner(
        ownerClock: Number = Number(0),
        _ body: (CachePeer, Cache<Int, String>, ScriptedPeer, Number, (Int, Int)) async throws -> Void
    ) async throws {
        let number = Number(5)
        try await withCluster(of: 1) { peers in
            let cache = try await caches(peers)[0]
            try await ScriptedPeer.join(
                peers[0],
                weight: 1,
                answer: { request, connection in
                    if request.kind == .inspect {
                        var response = WireResponse(id: request.id, status: .absent)
                        response.stamp = Stamp(clock: ClockReading(rawValue: ownerClock.value), origin: 1)
                        connection.respond(response)
                    }
                    guard request.kind == .get else {
                        return request.kind == .inspect
                    }
                    var response = WireResponse(id: request.id, status: .ok)
                    response.stamp = Stamp(clock: ClockReading(at: WallTime(milliseconds: 1)), origin: 1)
                    response.nearNumber = request.flags.contains(.usesNear) ? number.value : 0
                    Array("v".utf8).withUnsafeBytes {
                        response.value = $0
                        connection.respond(response)
                    }
                    return true
                }
            ) { owner, _ in
                try await eventually("the owner is in the placement") {
                    peers[0].snapshot().members.contains { $0.id == owner.id.description && $0.ownedSlots > 0 }
                }
                var keys: [Int] = []
                for key in 0..<100 where keys.count < 2 {
                    guard try await cache.explain(key).owner == owner.id.description else { continue }
                    keys.append(key)
                    try await cache.expect(key, "v")
                    #expect(cache.peek(key) == "v")
                }
                try #require(keys.count == 2)
                try await body(peers[0], cache, owner, number, (keys[0], keys[1]))
            }
        }
    }

    private func sendInvalidation(
        _ peer: CachePeer,
        _ owner: ScriptedPeer,
        _ subject: WireInvalidation.Subject,
        number: UInt64
    ) async throws {
        let connection = try #require(PeerID(peer.id).flatMap { owner.connection(to: $0) })
        connection.post { _, frames in frames.append(WireInvalidation(subject, number: number)) }
        // The peer answers this request only after it has processed the invalidation.
        let answer = await connection.call(deadline: ClusterClock.monotonicNow + .seconds(10)) { id, frames in
            var request = WireRequest(kind: .readClock, cache: UnsafeRawBufferPointer(start: nil, count: 0))
            request.id = id
            frames.append(request)
        }
        if case .unanswered(let error) = answer {
            throw error
        }
    }

    private static let stamp = Stamp(clock: ClockReading(at: WallTime(milliseconds: 2)), origin: 1)

    @Test func sequenceGapInvalidatesAllEntriesFromOwner() async throws {
        try await withScriptedOwner { peer, cache, owner, number, keys in
            try await sendInvalidation(peer, owner, .key(hash: Self.hash(keys.0), below: Self.stamp), number: 6)
            #expect(cache.peek(keys.0) == nil)
            #expect(cache.peek(keys.1) == "v")
            #expect(peer.snapshot().invalidationGaps == 0)
            // Invalidation 7 is lost.
            try await sendInvalidation(peer, owner, .key(hash: Self.hash(keys.0), below: Self.stamp), number: 8)
            #expect(cache.peek(keys.1) == nil)
            #expect(peer.snapshot().invalidationGaps == 1)
            number.value = 8
            try await cache.expect(keys.1, "v")
            #expect(cache.peek(keys.1) == "v")
            // Invalidation 9 is lost, and no further invalidation follows. The reader detects the loss from the sequence number in the next
            // response.
            number.value = 9
            try await cache.expect(keys.0, "v")
            #expect(cache.peek(keys.1) == nil)
            #expect(cache.peek(keys.0) == nil)
            #expect(peer.snapshot().invalidationGaps == 2)
            try await cache.expect(keys.0, "v")
            #expect(cache.peek(keys.0) == "v")
            try await sendInvalidation(peer, owner, .everything, number: 10)
            #expect(cache.peek(keys.0) == nil)
            #expect(peer.snapshot().invalidationGaps == 2)
        }
    }

    @Test func responseWithoutSequenceNumberIsNotCached() async throws {
        try await withScriptedOwner { peer, cache, owner, number, keys in
            try await sendInvalidation(peer, owner, .everything, number: 6)
            number.value = 0
            try await cache.expect(keys.0, "v")
            #expect(cache.peek(keys.0) == nil)
        }
    }

    @Test func futureStampDoesNotRaiseWatermark() async throws {
        try await withScriptedOwner { peer, cache, owner, number, keys in
            try await sendInvalidation(peer, owner, .key(hash: Self.hash(keys.0), below: Stamp(clock: .max, origin: 1)), number: 6)
            #expect(cache.peek(keys.0) == nil)
            #expect(cache.peek(keys.1) == nil)
            try await cache.expect(keys.0, "v")
            #expect(cache.peek(keys.0) == "v")
        }
    }

    @Test func staleHitsAreCountedAmongTheSamples() async throws {
        let ownerClock = Number(0)
        try await withScriptedOwner(ownerClock: ownerClock) { peer, cache, owner, number, keys in
            /// Reads a key from the near cache, and waits until the peer has sampled the hit. Sampling compares the stamp of the near-cache
            /// entry with the stamp at the owner.
            /// - Returns: `true` if all new samples were stale, `false` if none were stale, and `nil` if only some were stale. There can be
            ///   several new samples, because earlier hits may be sampled at the same time.
            func isStale(_ clock: ClockReading) async throws -> Bool? {
                ownerClock.value = clock.rawValue
                let before = try #require(peer.snapshot().caches["near"])
                #expect(cache.peek(keys.0) == "v")
                try await eventually("the hit is sampled") {
                    peer.snapshot().caches["near"].map { $0.nearSamples > before.nearSamples } ?? false
                }
                let after = try #require(peer.snapshot().caches["near"])
                let stale = after.nearStale - before.nearStale
                return stale == 0 ? false : stale == after.nearSamples - before.nearSamples ? true : nil
            }
            // Retry, because samples may be counted while the test is reading the two counters.
            try await eventually("a current value is not stale") { try await isStale(ClockReading(at: WallTime(milliseconds: 1))) == false }
            try await eventually("a replaced value is stale") { try await isStale(ClockReading(at: WallTime(milliseconds: 2))) == true }
            try await eventually("a value replaced after the hit is not stale") {
                try await isStale(ClockReading(at: ClusterClock.wallNow + .seconds(5))) == false
            }
        }
    }

    @Test func closedConnectionInvalidatesNearEntries() async throws {
        try await withScriptedOwner { peer, cache, owner, number, keys in
            let id = try #require(PeerID(peer.id))
            let first = try #require(owner.connection(to: id))
            let digest = peer.snapshot().placementDigest
            first.close(.idle)
            try await eventually("the near-cache entries are invalidated") { cache.peek(keys.0) == nil && cache.peek(keys.1) == nil }
            try await eventually("the peers reconnect") { owner.connection(to: id).map { $0 !== first } ?? false }
            try await eventually("the near cache is filled again") {
                _ = try await cache.get(keys.0)
                return cache.peek(keys.0) == "v"
            }
            #expect(peer.snapshot().placementDigest == digest)
        }
    }
}
