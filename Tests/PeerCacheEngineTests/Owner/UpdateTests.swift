import NIOCore
import PeerCacheCore
import PeerCacheMembership
import PeerCacheProtocol
import PeerCacheStore
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests that `update` and `touch` are atomic at the key's owner, and that no update is applied twice.
@Suite(.simulated, .timeLimit(.minutes(2))) struct UpdateTests {
    private func counters(_ peers: [CachePeer], _ options: CacheOptions = .reloadable().with(nearFor: .zero)) -> [Cache<Int, Int>] {
        peers.map { $0.cache("counters", key: Int.self, value: Int.self, options: options) }
    }

    /// Returns a key that `peer` owns.
    private func owned(by peer: CachePeer, _ cache: UntypedCache) throws -> Int {
        try #require((0..<200).first { peer.cluster.table.routing.isOwned(cache.descriptor.hash($0.keyBytes)) })
    }

    @Test(arguments: [1, 2]) func concurrentIncrementsFromAllPeersAddUp(ackedBy: Int) async throws {
        // On a busy machine, acquiring the update lock can take a long time.
        try await withCluster(of: 3, configure: { $0.requestTimeout = .seconds(60) }) { peers in
            let caches = counters(peers, .threeCopies(ackedBy: ackedBy).with(nearFor: .zero))
            let placement = peers[0].snapshot().placementDigest
            try await withThrowingTaskGroup(of: Void.self) { group in
                for task in 0..<12 {
                    group.addTask {
                        for step in 0..<50 {
                            try await caches[task % 3].update(step % 4) { $0 = ($0 ?? 0) + 1 }
                        }
                    }
                }
                try await group.waitForAll()
            }
            var sum = 0
            for key in 0..<4 {
                sum += try await caches[0].get(key) ?? 0
            }
            #expect(sum == 600, "\(placement == peers[0].snapshot().placementDigest ? "the same" : "other") members")
        }
    }

    @Test func closureDeterminesStoredValueAndResult() async throws {
        struct Refused: Error {}
        try await withCluster(of: 2) { peers in
            let caches = peers.map { $0.cache("c", key: Int.self, value: String.self) { _ in "loaded" } }
            for key in 0..<20 {
                for cache in caches {
                    #expect(try await cache.update(key) { $0 } == nil, "nothing is loaded")
                    #expect(try await cache.update(key) { $0 = $0 ?? "first" } == ())
                    #expect(
                        try await cache.update(key) { value in
                            value = value ?? "second"
                            return value
                        } == "first"
                    )
                    await #expect(throws: Refused.self) {
                        try await cache.update(key) {
                            $0 = "x"
                            throw Refused()
                        }
                    }
                    let last = try await cache.update(key) { value in
                        defer { value = nil }
                        return value
                    }
                    #expect(last == "first")
                    #expect(try await cache.touch(key) == nil)
                }
            }
        }
    }

    @Test func interveningWriteCausesConflict() async throws {
        try await withCluster(of: 1) { peers in
            let cache = counters(peers)[0]
            let key = cache.untyped.descriptor.key(7.keyBytes)
            let owner = cache.untyped.owner
            func value(_ byte: UInt8) -> Content {
                .value(ByteBuffer(bytes: [byte]), ttl: nil, isFill: false)
            }
            for other in [value(2), .tombstone()] {
                try await cache.set(7, 1)
                let versioned = try #require(await owner.readForUpdate(at: key))
                _ = owner.store(KeyOwner.Write(content: other), to: key)
                #expect(owner.store(KeyOwner.Write(content: value(3), versionedValue: versioned), to: key).status == .conflict)
            }
            let versioned = try #require(await owner.readForUpdate(at: key))
            #expect(versioned.found == nil)
            try await cache.removeAll()
            #expect(owner.store(KeyOwner.Write(content: value(3), versionedValue: versioned), to: key).status == .conflict)
        }
    }

    /// The stored expiry time stays the same after 1,000 local and remote increments.
    @Test func updatePreservesExpiry() async throws {
        try await withCluster(of: 2) { peers in
            let caches = counters(peers, .reloadable(ttl: .seconds(1_000)).with(nearFor: .zero))
            let key = try owned(by: peers[0], caches[0].untyped)
            let hashed = caches[0].untyped.descriptor.key(key.keyBytes)
            func end() -> Tick? {
                hashed.withView { caches[0].untyped.entries.storedInfo($0)?.expiry }
            }
            try await caches[1].update(key) { $0 = 0 }
            let first = try #require(end())
            for step in 0..<1_000 {
                try await caches[step % 2].update(key) { $0? += 1 }
            }
            #expect(end() == first)
            #expect(try await caches[1].get(key) == 1_000)
            try await caches[1].update(key, ttl: .seconds(3_000)) { $0? += 1 }
            #expect(first.distance(to: try #require(end())) > 10_000)
            try await caches[1].set(key, 5, ttl: .seconds(100_000))
            let later = end()
            try await caches[0].update(key) { $0? += 1 }
            #expect(end() == later)
        }
    }

    @Test func touchSetsNewExpiry() async throws {
        try await withCluster(of: 2) { peers in
            let caches = counters(peers, .reloadable(ttl: .seconds(1_000)).with(nearFor: .zero))
            let key = try owned(by: peers[0], caches[0].untyped)
            let hashed = caches[0].untyped.descriptor.key(key.keyBytes)
            func storedInfo() -> EntryInfo? {
                hashed.withView { caches[0].untyped.entries.storedInfo($0) }
            }
            for cache in caches {
                #expect(try await cache.touch(key) == nil)
                try await cache.set(key, 5)
                let first = try #require(storedInfo())
                #expect(try await cache.touch(key) == 5)
                #expect(storedInfo() == first, "less than an eighth of the TTL has elapsed")
                #expect(try await cache.touch(key, ttl: .seconds(1_200)) == 5)
                let second = try #require(storedInfo())
                #expect(second.stamp > first.stamp)
                #expect(second.valueBytes == first.valueBytes)
                #expect(try #require(first.expiry).distance(to: try #require(second.expiry)) > 1_000)
                try await cache.touch(key, ttl: .seconds(100))
                #expect(try #require(first.expiry).distance(to: try #require(storedInfo()?.expiry)) < 0)
                #expect(try await cache.touch(key, ttl: .zero) == 5)
                #expect(try await cache.get(key) == nil)
            }
        }
    }

    /// Peers join and leave while others increment counters. An update that throws `.indeterminate` is applied at most once.
    @Test func incrementsSurviveHandoff() async throws {
        try await withCluster(of: 2) { peers in
            let caches = counters(peers)
            let isDone = Lock(false)
            let counting = Task {
                var acknowledged = 0
                var indeterminate = 0
                while !isDone.withLock({ $0 }) {
                    for key in 0..<100 {
                        do {
                            try await caches[key % 2].update(key) { $0 = ($0 ?? 0) + 1 }
                            acknowledged += 1
                        } catch let error as PeerCacheError where error.code == .indeterminate {
                            indeterminate += 1
                        }
                    }
                }
                return (acknowledged, indeterminate)
            }
            for _ in 0..<2 {
                let third = try CachePeer(configuration: testConfiguration(seeds: [try #require(peers[0].address)]))
                _ = counters([third])
                try await withGracefulShutdown(third) {
                    try await eventually("three members are ready", seconds: 50) {
                        (peers + [third]).allSatisfy { $0.readiness.isReady && $0.snapshot().memberCount == 3 }
                    }
                }
                try await eventually("two members", seconds: 50) {
                    peers.allSatisfy { $0.readiness.isReady && $0.snapshot().memberCount == 2 }
                }
            }
            isDone.withLock { $0 = true }
            let (acknowledged, indeterminate) = try await counting.value
            var sum = 0
            for key in 0..<100 {
                sum += try await caches[0].get(key) ?? 0
            }
            #expect(acknowledged > 100)
            #expect(acknowledged...acknowledged + indeterminate ~= sum)
        }
    }

    // MARK: Errors

    /// Runs `body` with a peer that stores nothing and a scripted peer that owns all keys. The owner answers an update's read with
    /// `readStatus` and its write with `writeStatus`. If `writeStatus` is `nil`, the write gets no response.
    private func withOwner(
        readStatus: ResponseStatus = .absent,
        writeStatus: ResponseStatus? = nil,
        _ body: (Cache<Int, Int>, ScriptedPeer, PeerConnection) async throws -> Void
    ) async throws {
        let configuration = testConfiguration {
            $0.identity.weight = 0
            $0.requestTimeout = .milliseconds(300)
        }
        try await withRunningPeer(configuration) { peer in
            try await ScriptedPeer.join(
                peer,
                weight: 1,
                script: { $0 == .readForUpdate ? readStatus : $0 == .compareAndSet ? writeStatus : nil }
            ) {
                owner,
                connection in
                try await body(counters([peer], .reloadable().with(copies: 1, nearFor: .zero))[0], owner, connection)
            }
        }
    }

    @Test func indeterminateUpdateIsNotRetried() async throws {
        try await withOwner { cache, owner, connection in
            try await expectError(.indeterminate) { try await cache.update(1) { $0 = 1 } }
            #expect(owner.count(of: .compareAndSet) == 1)
            let update = Task { try await cache.update(1) { $0 = 1 } }
            try await eventually("the owner receives the update") { owner.count(of: .compareAndSet) == 2 }
            connection.close(.idle)
            try await expectError(.indeterminate) { try await update.value }
            #expect(owner.count(of: .compareAndSet) == 2)
        }
    }

    @Test func responseStatusMapsToErrorCode() async throws {
        try await withOwner(writeStatus: .conflict) { cache, owner, _ in
            try await expectError(.overloaded) { try await cache.update(1) { $0 = 1 } }
            #expect(owner.count(of: .compareAndSet) > 1)
        }
        try await withOwner(writeStatus: .timedOut) { cache, owner, _ in
            try await expectError(.indeterminate) { try await cache.update(1) { $0 = 1 } }
            #expect(owner.count(of: .compareAndSet) == 1)
        }
        // A peer that runs an older version responds with this status.
        try await withOwner(readStatus: .unsupported) { cache, owner, _ in
            try await expectError(.incompatibleCache) { try await cache.update(1) { $0 = 1 } }
            try await expectError(.incompatibleCache) { try await cache.touch(1) }
            #expect(owner.count(of: .compareAndSet) == 0)
        }
    }

    @Test func strictAndVersionedCachesRejectUnsupportedUpdates() async throws {
        try await withCluster(of: 1, configure: { $0.minimumPeers = 1 }) { peers in
            let strict = counters(peers, .strict)[0]
            try await expectError(.invalidConfiguration) { try await strict.update(1) { $0 = 1 } }
            let codec = ValueCodec<Int>.json.versioned { UInt64($0) }
            let versioned = peers[0].cache("v", key: Int.self, value: Int.self, codec: codec, options: .reloadable())
            try await versioned.update(1) { $0 = 5 }
            try await versioned.update(1) { $0 = 4 }
            #expect(try await versioned.get(1) == 5)
            try await expectError(.invalidConfiguration) { try await versioned.update(1) { $0 = nil } }
        }
    }

    @Test func updateEnforcesKeyAndValueLimits() async throws {
        try await withCluster(of: 1) { peers in
            let cache = peers[0].cache("c", key: String.self, value: [UInt8].self, options: .reloadable())
            try await expectError(.keyTooLong) { try await cache.update(String(repeating: "k", count: 1_025)) { $0 = [] } }
            try await expectError(.valueTooLarge) { try await cache.update("k") { $0 = [UInt8](repeating: 0, count: 8 << 20) } }
            #expect(try await cache.get("k") == nil)
        }
    }
}
