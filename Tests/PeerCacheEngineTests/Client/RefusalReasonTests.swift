import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
@testable import PeerCacheTransport

/// Tests that the error of a call that an owner has refused names the owner's reason, and no other.
@Suite(.simulated, .timeLimit(.minutes(2))) struct RefusalReasonTests {
    private static let options = CacheOptions.sessions(ttl: .hours(1))
    private static let reasons = ["takeover", "lease", "locked"]

    private func cache(_ peer: CachePeer) -> Cache<Int, Int> {
        peer.cache("c", key: Int.self, value: Int.self, options: Self.options)
    }

    private func key(of owner: CachePeer, isServed: Bool) throws -> Int {
        let descriptor = cache(owner).untyped.descriptor
        let key = (0..<1_000).first { key in
            let hash = descriptor.key(key.keyBytes).hash
            return owner.cluster.routing.isOwned(hash) && owner.engine.replicator.isServing(hash) == isServed
        }
        return try #require(key)
    }

    private func lock(_ key: Int, from peer: CachePeer, within timeout: TimeSpan) async throws -> LockedKeys? {
        let bytes = ByteCache(peer, "c")
        let deadline = ClusterClock.monotonicNow + timeout
        return try await LockedKeys.retrying { try await bytes.lock([key.keyBytes], .write, valueBytesMax: nil, until: deadline) }
    }

    private func expectError(naming reason: String, at location: SourceLocation = #_sourceLocation, _ call: () async throws -> Void) async {
        let error = await #expect(throws: PeerCacheError.self, sourceLocation: location) { try await call() }
        let message = error?.message ?? ""
        #expect(Self.reasons.filter { message.contains($0) } == [reason], "\(message)", sourceLocation: location)
    }

    @Test func errorsNameAWaitingTakeover() async throws {
        try await WaitingTakeover.run { takeover in
            let caller = takeover.survivors[0]
            let cache = cache(caller)
            let key = try key(of: takeover.survivors[1], isServed: false)
            await expectError(naming: "takeover") { try await cache.set(key, 1) }
            await expectError(naming: "takeover") { _ = try await cache.get(key) }
            await expectError(naming: "takeover") { _ = try await cache.getIfPresent(key) }
            await expectError(naming: "takeover") { try await cache.update(key) { $0 = 1 } }
            await expectError(naming: "takeover") { _ = try await lock(key, from: caller, within: .seconds(1)) }
        }
    }

    @Test func errorsNameALapsedLease() async throws {
        try await withTestCluster(5, configure: { $0.resumeDelay = .seconds(600) }) { cluster in
            let cache = cache(cluster.peers[0])
            let owner = cluster.peers[1]
            let key = try key(of: owner, isServed: true)
            for peer in cluster.peers[2...] {
                try await cluster.pause(peer)
            }
            try await PeerCacheTestSupport.eventually("the lease has lapsed") { !owner.engine.replicator.lease.isHeld }
            await expectError(naming: "lease") { try await cache.set(key, 1) }
            await expectError(naming: "lease") { _ = try await cache.get(key) }
        }
    }

    /// The wait for a lock ends at the first tick after the deadline. A second attempt would wait for another tick.
    @Test func ownerDoesNotRetryAWriteAfterItsDeadline() async throws {
        try await withTestCluster(3, configure: { $0.requestTimeout = .seconds(1) }) { cluster in
            let caches = cluster.peers.map(cache)
            try await cluster.settle()
            let key = try key(of: cluster.peers[1], isServed: true)
            let locked = try await lock(key, from: cluster.peers[2], within: .seconds(20))
            await ClusterClock.waitForNextTick()
            try await ClusterClock.sleep(for: .milliseconds(50))

            let deadline = ClusterClock.monotonicNow + .seconds(1)
            await expectError(naming: "locked") { try await caches[1].set(key, 1) }
            #expect(ClusterClock.monotonicNow < deadline + ClusterClock.tickInterval)
            locked?.release()
        }
    }

    /// The owner makes the call, because it queues the writes of other peers behind a lock instead of refusing them.
    @Test func errorNamesALockedKey() async throws {
        try await withTestCluster(3, configure: { $0.requestTimeout = .seconds(1) }) { cluster in
            let caches = cluster.peers.map(cache)
            try await cluster.settle()
            let key = try key(of: cluster.peers[1], isServed: true)
            let locked = try await lock(key, from: cluster.peers[2], within: .seconds(20))
            await expectError(naming: "locked") { try await caches[1].set(key, 1) }
            locked?.release()
        }
    }

    @Test(arguments: ["", "reasonOfALaterVersion"]) func refusalWithoutAKnownReasonIsStillARefusal(text: String) {
        let response = Array(text.utf8).withUnsafeBytes { bytes in
            var wire = WireResponse(id: 1, status: .notOwner)
            wire.placement = 7
            wire.message = bytes
            return Response(wire, assembledValue: nil, to: .set)
        }
        guard case .notOwner(placement: 7, reason: nil) = response else {
            Issue.record("Decoded as \(response)")
            return
        }
    }

    @Test func wireNamesAreUnchanged() {
        let names = RefusalReason.allCases.map(\.rawValue)
        #expect(names == ["notJoined", "lapsedLease", "otherOwner", "takeover", "lockedKey", "shuttingDown", "tierUnavailable"])
    }
}
