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

/// Tests the error codes of failed writes. If the owner may have applied the write, the code is `.indeterminate`. If the write was
/// certainly not applied, the code is a different one.
@Suite(.simulated, .timeLimit(.minutes(2))) struct WriteErrorTests {
    private func cache(_ peer: CachePeer) -> Cache<Int, String> {
        peer.cache("c", key: Int.self, value: String.self, options: .reloadable().with(copies: 1, nearFor: .zero))
    }

    private func expectBoth(_ code: PeerCacheError.Code, _ cache: Cache<Int, String>) async throws {
        try await expectError(code) { try await cache.set(1, "v") }
        try await expectError(code) { try await cache.remove(1) }
    }

    /// Publishes a placement in which a nonexistent peer owns all keys.
    private func assignAllKeysToNonexistentPeer(_ cluster: Cluster) throws {
        let nonexistent = PlacementMember(id: PeerID(high: 1, low: 1))
        let placement = try Placement.build(members: [nonexistent], digest: 0x6057, ranks: 1)
        cluster.table.publish(Routing(placement: placement, me: cluster.me, view: cluster.table.routing.view))
    }

    /// Runs `body` with a peer that stores nothing and a scripted peer that owns all keys.
    private func withOwner(
        requestTimeout: Duration,
        script: @escaping ScriptedPeer.Script = { _ in nil },
        _ body: (Cluster, Cache<Int, String>, ScriptedPeer, PeerConnection) async throws -> Void
    ) async throws {
        let configuration = testConfiguration { configuration in
            configuration.identity.weight = 0
            configuration.requestTimeout = requestTimeout
        }
        try await withRunningPeer(configuration) { peer in
            try await ScriptedPeer.join(peer, weight: 1, script: script) { owner, connection in
                try await body(peer.cluster, cache(peer), owner, connection)
            }
        }
    }

    @Test func writeWithoutConnectionThrowsPeerUnreachable() async throws {
        // The peer is not run, so that no membership update replaces the test's placement.
        let peer = try CachePeer(configuration: testConfiguration { $0.requestTimeout = .milliseconds(30) })
        peer.cluster.lifecycle.enter(.running(peer.transport))
        let cache = cache(peer)
        try assignAllKeysToNonexistentPeer(peer.cluster)
        try await expectBoth(.peerUnreachable, cache)
        // The same error is thrown if the key has no owner.
        peer.cluster.table.publish(Routing(placement: .empty, me: peer.cluster.me, view: nil))
        try await expectBoth(.peerUnreachable, cache)
    }

    @Test func unansweredWriteIsIndeterminate() async throws {
        try await withOwner(requestTimeout: .milliseconds(100)) { _, cache, owner, _ in
            try await expectBoth(.indeterminate, cache)
            try await eventually("the owner receives both writes") { owner.count(of: .set) == 1 && owner.count(of: .remove) == 1 }
        }
    }

    @Test func writeIsIndeterminateIfOwnerClosesConnection() async throws {
        try await withOwner(requestTimeout: .milliseconds(500)) { _, cache, owner, connection in
            let write = Task { try await cache.set(1, "v") }
            try await eventually("the owner receives the write") { owner.count(of: .set) == 1 }
            connection.close(.idle)
            try await expectError(.indeterminate) { try await write.value }
        }
    }

    /// After the batch gets no response, the caller retries each key individually. None of these retries reaches an owner.
    @Test func unansweredSetManyIsIndeterminate() async throws {
        try await withOwner(requestTimeout: .milliseconds(500)) { cluster, cache, owner, _ in
            // These values do not fit in one request.
            let values = Dictionary(uniqueKeysWithValues: (0..<100).map { ($0, String(repeating: "v", count: 10_000)) })
            let write = Task { try await cache.setMany(values) }
            try await eventually("the owner receives the write") { owner.count(of: .writeMany) == 1 }
            try assignAllKeysToNonexistentPeer(cluster)
            try await expectError(.indeterminate) { try await write.value }
        }
    }

    /// No replica stores a value that has already expired on arrival, but the write must still succeed.
    @Test func writeWithZeroTTLIsAcknowledged() async throws {
        try await withCluster(of: 2) { peers in
            let options = CacheOptions.cacheOnly().with(nearFor: .zero)
            let caches = peers.map { $0.cache("confirmed", key: Int.self, value: String.self, options: options) }
            for key in 0..<20 {
                try await caches[0].set(key, "v")
                try await caches[0].set(key, "over", ttl: .zero)
                for cache in caches {
                    try await cache.expect(key, nil)
                }
            }
        }
    }

    /// The store's clock has a coarse resolution, so a value may expire slightly before its time to live has elapsed.
    @Test func writeThatIsAboutToExpireIsAcknowledged() async throws {
        try await withCluster(of: 2) { peers in
            let options = CacheOptions.cacheOnly().with(nearFor: .zero)
            let caches = peers.map { $0.cache("confirmed", key: Int.self, value: Int.self, options: options) }
            for key in 0..<40 {
                try await caches[key % 2].set(key, 1, ttl: .milliseconds(20))
            }
            for key in 0..<4 {
                try await caches[0].set(key, 1, ttl: .milliseconds(150))
                var exists = true
                while exists {
                    exists = try await caches[key % 2].update(key) { value in
                        value? += 1
                        return value != nil
                    }
                }
            }
        }
    }

    /// The connection to a killed owner can be closed but still listed in the directory.
    @Test func writeIsRetriedIfConnectionIsAlreadyClosed() async throws {
        try await withOwner(requestTimeout: .seconds(20), script: { $0 == .readForUpdate ? .absent : .ok }) { cluster, cache, owner, _ in
            let writes: [@Sendable () async throws -> Void] = [
                { try await cache.set(1, "v") }, { try await cache.remove(1) }, { try await cache.update(1) { $0 = "v" } },
            ]
            for write in writes {
                // If both peers have dialled, the second connection would replace the closed one before the write starts.
                try await ClusterClock.sleep(for: .seconds(1))
                try await eventually("there is a connection") {
                    cluster.directory.connection(to: owner.id)?.state.withLock(\.isClosed) == false
                }
                let closedConnection = try #require(cluster.directory.connection(to: owner.id))
                let errors = cluster.counters.value(.peerErrors)
                closedConnection.closed()
                let writing = Task { try await write() }
                try await eventually("the write fails on the closed connection") { cluster.counters.value(.peerErrors) > errors }
                closedConnection.channel.close(promise: nil)
                try await writing.value
            }
        }
    }

    /// The first attempt was sent but never answered. The owner may have applied it, so the outcome is unknown even if the retry is never
    /// sent.
    @Test func writeStaysIndeterminateIfRetryCannotBeSent() async throws {
        try await withOwner(requestTimeout: .seconds(2)) { cluster, cache, owner, connection in
            let write = Task { try await cache.set(1, "v") }
            try await eventually("the owner receives the write") { owner.count(of: .set) == 1 }
            try assignAllKeysToNonexistentPeer(cluster)
            connection.close(.idle)
            let error = try await expectError(.indeterminate) { try await write.value }
            #expect((error?.underlying as? PeerCacheError)?.code == .peerUnreachable)
        }
    }

    /// If the owner reports that it did not apply the write, the error is not `.indeterminate`.
    @Test(arguments: [
        (ResponseStatus.overloaded, PeerCacheError.Code.overloaded), (.valueTooLarge, .valueTooLarge), (.shuttingDown, .shuttingDown),
        (.incompatible, .incompatibleCache), (.timedOut, .indeterminate), (.notOwner, .peerUnreachable),
        (.tooLate, .peerUnreachable),
    ]) func responseStatusMapsToErrorCode(status: ResponseStatus, code: PeerCacheError.Code) async throws {
        // After `.notOwner`, a write looks for another owner until the timeout, so keep the timeout short.
        let timeout = Duration.seconds(status == .notOwner ? 1 : 20)
        try await withOwner(requestTimeout: timeout, script: { _ in status }) { _, cache, _, _ in try await expectBoth(code, cache) }
    }

    /// If the owner's clock is ahead, a new write can look too old to the owner. The owner's rejection advances the caller's clock, so the
    /// owner accepts the retry.
    @Test func writeRejectedAsTooLateIsRetried() async throws {
        let answers = Lock<[ResponseStatus]>([])
        let script: ScriptedPeer.Script = { _ in answers.withLock { $0.popLast() } }
        try await withOwner(requestTimeout: .seconds(20), script: script) { _, cache, owner, _ in
            answers.withLock { $0 = [.ok, .tooLate] }
            try await cache.set(1, "v")
            answers.withLock { $0 = [.ok, .tooLate] }
            try await cache.remove(1)
            #expect(owner.count(of: .set) == 2)
            #expect(owner.count(of: .remove) == 2)
        }
    }

    /// The caller owns the key, and the key's other replica never acknowledges the write. The write is visible locally, but it could still
    /// be lost.
    @Test func writeWithTooFewAcknowledgementsIsIndeterminate() async throws {
        try await withCluster(of: 1, configure: { $0.requestTimeout = .milliseconds(100) }) { peers in
            try await ScriptedPeer.join(peers[0], weight: 1) { replica, _ in
                let cluster = peers[0].cluster
                let cache = peers[0].cache("c", key: Int.self, value: String.self, options: .cacheOnly().with(nearFor: .zero))
                let owned = (0..<100).filter { cluster.table.routing.owner(cache.untyped.descriptor.hash($0.keyBytes)) == cluster.me }
                let key = try #require(owned.first)
                let hashed = cache.untyped.descriptor.key(key.keyBytes)
                try await expectError(.indeterminate) { try await cache.set(key, "v") }
                #expect(cache.untyped.entries.storedValue(hashed) != nil)
                try await expectError(.indeterminate) { try await cache.remove(key) }
                #expect(cache.untyped.entries.storedValue(hashed) == nil)
                try await eventually("the replica receives both writes") { replica.count(of: .replicate) == 2 }
            }
        }
    }

    @Test(arguments: [1, 300_000]) func writeWaitsForAReplicaThatAdoptsItsSlotLate(byteCount: Int) async throws {
        let attemptCount = Lock(0)
        let script: ScriptedPeer.Script = { kind in
            guard kind == .replicate else { return .ok }
            let earlierAttempts = attemptCount.withLock { exchange(&$0, with: $0 + 1) }
            return earlierAttempts < 2 ? .notReplica : .ok
        }
        try await withRunningPeer(testConfiguration()) { peer in
            let cache = peer.cache("uploads", key: Int.self, value: [UInt8].self, options: .cacheOnly())
            try await ScriptedPeer.join(peer, weight: 1, script: script) { replica, _ in
                try await eventually("the replica is placed") { peer.cluster.routing.placement.members.count == 2 }
                let key = try #require((0..<100).first { peer.cluster.routing.isOwned(cache.untyped.descriptor.hash($0.keyBytes)) })
                try await cache.set(key, [UInt8](repeating: 1, count: byteCount))
                #expect(replica.count(of: .replicate) == 3)
            }
        }
    }
}
