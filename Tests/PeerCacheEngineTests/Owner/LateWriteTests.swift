import NIOCore
@testable import PeerCache
@testable import PeerCacheRPC
@testable import PeerCacheEngine
import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTransport
import Testing
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests writes that the owner processes after their callers have timed out, for example because the owner was paused.
@Suite(.simulated, .timeLimit(.minutes(2))) struct LateWriteTests {
    /// Sends a write whose start time is `milliseconds` from now. A negative offset is in the past.
    private func write(
        _ content: Content,
        of key: Int,
        at owner: CachePeer,
        by caller: Cache<Int, String>,
        startOffset: TimeSpan,
        timeout: TimeSpan?
    ) async throws -> ResponseStatus {
        let untyped = caller.untyped
        let stamp = Stamp(clock: ClockReading(at: ClusterClock.wallNow + startOffset), origin: 0)
        let message = untyped.descriptor.message(.write(start: stamp, fence: .zero, usesNear: false), key: key.keyBytes, content: content)
        return try await send(message, from: untyped.cluster, to: owner, timeout: timeout)
    }

    /// Sends a request that carries `timeout`. The test itself always waits up to 20 s for the response.
    private func send(
        _ message: Message,
        from cluster: Cluster,
        to owner: CachePeer,
        timeout: TimeSpan?
    ) async throws
        -> ResponseStatus
    {
        let connection = try #require(cluster.directory.connection(to: owner.cluster.me))
        let response = await connection.call(
            deadline: ClusterClock.monotonicNow + .seconds(20),
            large: message.content?.large
        ) {
            message.encode(id: $0, timeout: timeout, into: &$1)
        }
        return try #require(response.status, "\(response)")
    }

    private func value(_ text: String) throws -> Content {
        .value(ByteBuffer(bytes: Array(text.utf8)), ttl: nil, isFill: false)
    }

    /// Runs `body` in a cluster of two peers. `body` receives the first peer, the second peer's cache, and a key that the first peer owns.
    private func withOwner(ackedBy acks: Int, _ body: (CachePeer, Cache<Int, String>, Int) async throws -> Void) async throws {
        let options = CacheOptions.threeCopies(ackedBy: acks).with(nearFor: .zero)
        try await withCluster(of: 2) { peers in
            let caches = peers.map { $0.cache("c", key: Int.self, value: String.self, options: options) }
            let key = try #require(
                (0..<100).first { peers[0].cluster.table.routing.isOwned(caches[0].untyped.descriptor.hash($0.keyBytes)) }
            )
            try await body(peers[0], caches[1], key)
        }
    }

    @Test(arguments: [1, 2]) func writePastItsDeadlineIsRejected(ackedBy acks: Int) async throws {
        try await withOwner(ackedBy: acks) { owner, cache, key in
            try await cache.set(key, "old")
            let values = ["new", String(repeating: "n", count: 300_000)]
            for content in try values.map(value) + [.tombstone()] {
                let status = try await write(content, of: key, at: owner, by: cache, startOffset: .seconds(-5), timeout: .seconds(2))
                #expect(status == .tooLate)
                #expect(try await cache.get(key) == "old")
            }
            // The write is rejected even if its timeout has not passed yet, because a caller may give up on an unresponsive owner before
            // the timeout.
            let status = try await write(try value("new"), of: key, at: owner, by: cache, startOffset: .seconds(-5), timeout: .seconds(60))
            #expect(status == .tooLate)
        }
    }

    /// The first attempt of a `set` is stuck on a connection. The caller retries on another connection, and then removes the key. When the
    /// first attempt finally arrives, the owner must reject it.
    @Test(arguments: [1, 2]) func unansweredAttemptCannotUndoLaterWrite(ackedBy acks: Int) async throws {
        try await withOwner(ackedBy: acks) { owner, cache, key in
            let untyped = cache.untyped
            let first = Stamp(clock: untyped.cluster.clock.nextReading(above: .zero), origin: 0)
            let content = try value("v")
            func send(_ content: Content, begun: Stamp, fence: Stamp) async throws -> ResponseStatus {
                let message = untyped.descriptor.message(
                    .write(start: begun, fence: fence, usesNear: false),
                    key: key.keyBytes,
                    content: content
                )
                // A retry carries a stamp, called the fence, that makes the owner reject the earlier attempts. Send no deadline, so that
                // only the fence can cause a rejection.
                return try await self.send(message, from: untyped.cluster, to: owner, timeout: nil)
            }
            let later = Stamp(clock: untyped.cluster.clock.nextReading(above: .zero), origin: 0)
            #expect(try await send(content, begun: later, fence: first) == .ok)
            try await cache.remove(key)
            #expect(try await send(content, begun: first, fence: .zero) == .notOwner)
            #expect(try await cache.get(key) == nil)

            // The owner must ignore a fence whose stamp is in the future, because such a fence would block the writes of all peers.
            #expect(try await send(content, begun: later, fence: Stamp(clock: .max, origin: 0)) == .ok)
        }
    }

    @Test(arguments: [false, true]) func writesCarryTheStartOfTheLastUnansweredAttempt(isBatch: Bool) async throws {
        try await withRunningPeer(
            testConfiguration {
                $0.identity.weight = 0
                $0.requestTimeout = .seconds(1)
            }
        ) { peer in
            let requests = Lock<[(begun: Stamp, fence: Stamp)]>([])
            let ignoreFirst: ScriptedPeer.Responder = { request, _ in
                guard [.set, .writeMany, .remove].contains(request.kind) else { return false }
                return requests.withLock { requests in
                    requests.append((request.stamp, request.expectedStamp))
                    return requests.count == 1
                }
            }
            try await ScriptedPeer.join(peer, weight: 1, script: { _ in .ok }, answer: ignoreFirst) { _, _ in
                let cache = peer.cache("c", key: Int.self, value: String.self, options: .reloadable().with(copies: 1, nearFor: .zero))
                if isBatch {
                    try? await cache.setMany([1: "v", 2: "v"])
                } else {
                    try? await cache.set(1, "v")
                }
                try await eventually("a later write is answered") { (try? await cache.remove(1)) != nil }
            }
            let first = try #require(requests.withLock { $0.first })
            let later = requests.withLock { $0.dropFirst() }
            #expect(first.fence == .zero)
            #expect(!later.isEmpty)
            #expect(later.allSatisfy { $0.fence >= first.begun })
        }
    }

    @Test(arguments: [1, 2]) func writeWithinItsDeadlineIsApplied(ackedBy acks: Int) async throws {
        try await withOwner(ackedBy: acks) { owner, cache, key in
            let attempts: [(offset: TimeSpan, timeout: TimeSpan?)] = [
                (.milliseconds(-500), .seconds(60)),
                (.seconds(5), .milliseconds(1)),
                (.seconds(-5), nil),
            ]
            for (offset, timeout) in attempts {
                let new = "written at offset \(offset.duration)"
                let status = try await write(try value(new), of: key, at: owner, by: cache, startOffset: offset, timeout: timeout)
                #expect(status == .ok)
                #expect(try await cache.get(key) == new)
                #expect(try await write(.tombstone(), of: key, at: owner, by: cache, startOffset: offset, timeout: timeout) == .ok)
                #expect(try await cache.get(key) == nil)
            }
            // A large value is allowed more time, because it takes longer to transfer.
            let long = String(repeating: "n", count: 300_000)
            #expect(
                try await write(try value(long), of: key, at: owner, by: cache, startOffset: .seconds(-5), timeout: .seconds(60)) == .ok
            )
            #expect(try await cache.get(key) == long)
        }
    }

    /// A request carries the start time of the call, so that time spent in the caller's own queues counts towards the deadline.
    @Test func writeRequestCarriesItsStartTime() async throws {
        try await withRunningPeer(testConfiguration { $0.identity.weight = 0 }) { peer in
            let before = peer.cluster.clock.reading()
            let stamps = Lock<[Stamp]>([])
            let recordStamp: ScriptedPeer.Responder = { request, _ in
                if request.kind == .set || request.kind == .remove {
                    stamps.withLock { $0.append(request.stamp) }
                }
                return false
            }
            try await ScriptedPeer.join(peer, weight: 1, script: { _ in .ok }, answer: recordStamp) { _, _ in
                let cache = peer.cache("c", key: Int.self, value: String.self, options: .reloadable().with(copies: 1, nearFor: .zero))
                try await cache.set(1, "v")
                try await cache.remove(1)
            }
            let after = peer.cluster.clock.reading()
            #expect(stamps.withLock { $0.count } == 2)
            #expect(stamps.withLock { $0.allSatisfy { before <= $0.clock } })
            #expect(stamps.withLock { $0.allSatisfy { $0.clock <= after } })
        }
    }
}
