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

/// Errors of writes tell the truth: `.indeterminate` once the owner may have the write, another code while it cannot.
@Suite(.simulated, .timeLimit(.minutes(2))) struct WriteErrorTests {
    private func cache(_ peer: CachePeer) -> Cache<Int, String> {
        peer.cache("c", key: Int.self, value: String.self, options: .init(copies: 1, nearFor: .zero))
    }

    private func expectBoth(_ code: PeerCacheError.Code, _ cache: Cache<Int, String>) async throws {
        try await expectError(code) { try await cache.set(1, "v") }
        try await expectError(code) { try await cache.remove(1) }
    }

    /// Lets a peer believe that another one, which nobody is connected to, owns everything.
    private func giveEverythingToAGhost(_ core: Cluster) throws {
        let ghost = PlacementMember(id: PeerID(high: 1, low: 1))
        let placement = try Placement.build(members: [ghost], digest: 0x6057, ranks: 1)
        core.table.publish(Routing(placement: placement, me: core.me, view: core.table.routing.view))
    }

    /// A peer that holds nothing, and the owner of everything, which answers by the script.
    private func withOwner(
        requestTimeout: Duration, script: @escaping ScriptedPeer.Script = { _ in nil },
        _ body: (Cluster, Cache<Int, String>, ScriptedPeer, PeerConnection) async throws -> Void
    ) async throws {
        let configuration = testConfiguration { configuration in
            configuration.identity.weight = 0
            configuration.requestTimeout = requestTimeout
        }
        try await runAlone(configuration) { peer in
            try await ScriptedPeer.join(peer, weight: 1, script: script) { owner, connection in
                try await body(peer.cluster, cache(peer), owner, connection)
            }
        }
    }

    @Test func withoutAConnectionNothingWasSent() async throws {
        // Not run, so that no member list comes in between.
        let peer = try CachePeer(configuration: testConfiguration { $0.requestTimeout = .milliseconds(30) })
        peer.cluster.life.enter(.running(peer.transport))
        let cache = cache(peer)
        try giveEverythingToAGhost(peer.cluster)
        try await expectBoth(.peerUnreachable, cache)
        // Nor when nobody owns the key.
        peer.cluster.table.publish(Routing(placement: .empty, me: peer.cluster.me, view: nil))
        try await expectBoth(.peerUnreachable, cache)
    }

    @Test func anOwnerThatDoesNotAnswerMayHaveWritten() async throws {
        try await withOwner(requestTimeout: .milliseconds(100)) { _, cache, owner, _ in
            try await expectBoth(.indeterminate, cache)
            try await eventually("it has both") { owner.count(of: .set) == 1 && owner.count(of: .remove) == 1 }
        }
    }

    @Test func anOwnerThatHangsUpMayHaveWritten() async throws {
        try await withOwner(requestTimeout: .milliseconds(500)) { _, cache, owner, connection in
            let write = Task { try await cache.set(1, "v") }
            try await eventually("it has the write") { owner.count(of: .set) == 1 }
            connection.close(.idle)
            try await expectError(.indeterminate) { try await write.value }
        }
    }

    /// The keys are sent once more alone, and nothing of that second attempt arrives.
    @Test func anOwnerThatDoesNotAnswerMayHaveWrittenMany() async throws {
        try await withOwner(requestTimeout: .milliseconds(500)) { core, cache, owner, _ in
            // More than the first request takes.
            let values = Dictionary(uniqueKeysWithValues: (0..<100).map { ($0, String(repeating: "v", count: 10_000)) })
            let write = Task { try await cache.setMany(values) }
            try await eventually("it has the write") { owner.count(of: .setMany) == 1 }
            try giveEverythingToAGhost(core)
            try await expectError(.indeterminate) { try await write.value }
        }
    }

    /// Nobody keeps a value that is over when it comes, and nobody needs to.
    @Test func aValueWithoutTimeToLiveIsConfirmed() async throws {
        try await withCluster(of: 2) { peers in
            let options = CacheOptions(copies: 3, ackedBy: 2, nearFor: .zero)
            let caches = peers.map { $0.cache("confirmed", key: Int.self, value: String.self, options: options) }
            for key in 0..<20 {
                try await caches[0].set(key, "v")
                try await caches[0].set(key, "over", ttl: .zero)
                for cache in caches { try await cache.expect(key, nil) }
            }
        }
    }

    /// The store counts in ticks, so a value may be over before its time to live is.
    @Test func aValueThatIsAboutToEndIsConfirmed() async throws {
        try await withCluster(of: 2) { peers in
            let options = CacheOptions(copies: 3, ackedBy: 2, nearFor: .zero)
            let caches = peers.map { $0.cache("confirmed", key: Int.self, value: Int.self, options: options) }
            for key in 0..<40 { try await caches[key % 2].set(key, 1, ttl: .milliseconds(20)) }
            for key in 0..<4 {
                try await caches[0].set(key, 1, ttl: .milliseconds(150))
                var isThere = true
                while isThere {
                    isThere = try await caches[key % 2].update(key) { value in
                        value? += 1
                        return value != nil
                    }
                }
            }
        }
    }

    /// The connection to an owner that was killed has ended, and is still in the directory.
    @Test func aConnectionThatHasEndedIsNoWayToTheOwner() async throws {
        try await withOwner(requestTimeout: .seconds(20), script: { $0 == .look ? .absent : .ok }) { core, cache, owner, _ in
            let writes: [@Sendable () async throws -> Void] = [
                { try await cache.set(1, "v") }, { try await cache.remove(1) }, { try await cache.update(1) { $0 = "v" } },
            ]
            for write in writes {
                try await eventually("there is a connection") { core.directory.connection(to: owner.id)?.isClosed == false }
                let gone = try #require(core.directory.connection(to: owner.id)), errors = core.counters.value(.peerErrors)
                gone.closed()
                let writing = Task { try await write() }
                try await eventually("the write has met it") { core.counters.value(.peerErrors) > errors }
                gone.channel.close(promise: nil)
                try await writing.value
            }
        }
    }

    /// A first attempt that was sent and not answered outweighs what becomes of the second.
    @Test func aSecondAttemptThatCannotBeSentDoesNotUndoTheFirst() async throws {
        try await withOwner(requestTimeout: .seconds(2)) { core, cache, owner, connection in
            let write = Task { try await cache.set(1, "v") }
            try await eventually("it has the write") { owner.count(of: .set) == 1 }
            try giveEverythingToAGhost(core)
            connection.close(.idle)
            let error = try await expectError(.indeterminate) { try await write.value }
            #expect((error?.underlying as? PeerCacheError)?.code == .peerUnreachable)
        }
    }

    /// The owner's own word that it did nothing is believed.
    @Test(arguments: [
        (ResponseStatus.overloaded, PeerCacheError.Code.overloaded), (.valueTooLarge, .valueTooLarge), (.shuttingDown, .shuttingDown),
        (.incompatible, .incompatibleCache), (.timedOut, .indeterminate), (.notOwner, .peerUnreachable),
        (.tooLate, .peerUnreachable),
    ]) func refusalsKeepTheirMeaning(status: ResponseStatus, code: PeerCacheError.Code) async throws {
        // For so long a write looks for another owner.
        let timeout = Duration.seconds(status == .notOwner ? 1 : 20)
        try await withOwner(requestTimeout: timeout, script: { _ in status }) { _, cache, _, _ in try await expectBoth(code, cache) }
    }

    /// The owner's clock may be ahead: its answer sets ours right, so that it takes the next attempt.
    @Test func whatCameTooLateIsAskedAgain() async throws {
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

    /// The caller owns the key and waits for copies that do not come: it may be read here, and it may be lost.
    @Test func tooFewCopiesInTimeAreIndeterminate() async throws {
        try await withCluster(of: 1, configure: { $0.requestTimeout = .milliseconds(100) }) { peers in
            try await ScriptedPeer.join(peers[0], weight: 1) { holder, _ in
                let core = peers[0].cluster
                let cache = peers[0].cache("c", key: Int.self, value: String.self, options: .init(copies: 3, ackedBy: 2, nearFor: .zero))
                let owned = (0..<100).filter { core.table.routing.owner(cache.core.hash($0.keyBytes)) == core.me }
                let key = try #require(owned.first)
                let hashed = cache.core.key(key.keyBytes)
                try await expectError(.indeterminate) { try await cache.set(key, "v") }
                #expect(cache.core.held(hashed) != nil)
                try await expectError(.indeterminate) { try await cache.remove(key) }
                #expect(cache.core.held(hashed) == nil)
                try await eventually("both were sent") { holder.count(of: .apply) == 2 }
            }
        }
    }
}
