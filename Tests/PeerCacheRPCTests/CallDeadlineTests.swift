import Dispatch
import NIOCore
import NIOPosix
import PeerCacheCore
import PeerCacheProtocol
import PeerCacheStore
import PeerCacheTestRuntime
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests that a call has a single deadline, which retries and placement changes do not extend.
///
/// The tests count requests instead of measuring time, so they are reliable on a busy machine. A slow machine can only lower the request
/// count, whereas a wrongly extended deadline raises the count.
@Suite(.simulated, .timeLimit(.minutes(3))) struct CallDeadlineTests {
    enum Call: CaseIterable {
        case get
        case getIfPresent
        case set
        case update

        var request: RequestKind {
            switch self {
            case .get:
                .get
            case .getIfPresent, .update:
                .readForUpdate
            case .set:
                .set
            }
        }

        func run(on cache: Cache<Int, Int>) async throws {
            switch self {
            case .get:
                _ = try await cache.get(1)
            case .getIfPresent:
                _ = try await cache.getIfPresent(1)
            case .set:
                try await cache.set(1, 1)
            case .update:
                try await cache.update(1) { $0 = 1 }
            }
        }
    }

    /// Runs `body` with a peer whose `requestTimeout` is one second, and a scripted member that owns all keys.
    private func withScriptedOwner(
        options: CacheOptions = .cacheOnly().with(copies: 1, nearFor: .zero),
        group: any EventLoopGroup = testEventLoopGroup(),
        answer: @escaping @Sendable (WireRequest, PeerConnection, CachePeer) -> Bool,
        _ body: (CachePeer, Cache<Int, Int>, ScriptedPeer) async throws -> Void
    ) async throws {
        try await withRunningPeer(
            testConfiguration {
                $0.identity.weight = 0
                $0.requestTimeout = .seconds(1)
            }
        ) { peer in
            let cache = peer.cache("sessions", key: Int.self, value: Int.self, options: options)
            try await ScriptedPeer.join(peer, weight: 1, group: group, script: { _ in .ok }, answer: { answer($0, $1, peer) }) { owner, _ in
                try await eventually("the scripted peer owns all keys") { peer.cluster.table.routing.owner(0) == owner.id }
                try await body(peer, cache, owner)
            }
        }
    }

    /// Publishes the same owners under a new digest, which a waiting call sees as a placement change.
    private static func changePlacement(at peer: CachePeer) {
        let routing = peer.cluster.table.routing
        #expect(throws: Never.self) {
            let placement = try Placement.build(members: routing.placement.members, digest: routing.digest &+ 1, ranks: 1)
            peer.cluster.table.publish(Routing(placement: placement, me: routing.me, view: routing.view))
        }
    }

    private static func respond(
        _ status: ResponseStatus,
        to id: UInt64,
        on connection: PeerConnection,
        of peer: CachePeer,
        after delay: Duration
    ) {
        Task {
            try await ClusterClock.sleep(for: delay)
            var response = WireResponse(id: id, status: status)
            response.placement = peer.cluster.table.routing.digest
            connection.respond(response)
        }
    }

    @Test(arguments: Call.allCases, [false, true]) func slowRefusalsDoNotExtendDeadline(call: Call, placementChanges: Bool) async throws {
        try await withScriptedOwner { request, connection, peer in
            guard request.kind == call.request else { return false }
            let id = request.id
            Task {
                try await ClusterClock.sleep(for: .milliseconds(400))
                if placementChanges {
                    Self.changePlacement(at: peer)
                }
                var refusal = WireResponse(id: id, status: .notOwner)
                refusal.placement = peer.cluster.table.routing.digest
                connection.respond(refusal)
            }
            return true
        } _: { _, cache, owner in
            let error = await #expect(throws: PeerCacheError.self) { try await call.run(on: cache) }
            // If the deadline passes while a write is waiting for the owner's refusal, the write's outcome is indeterminate.
            #expect(error?.code == .peerUnreachable || (call == .set && error?.code == .indeterminate))
            try await eventually("the owner has received a request") { owner.count(of: call.request) > 0 }
            #expect(owner.count(of: call.request) <= 3, "only three round trips of 400 ms can start within one second")
        }
    }

    @Test(arguments: ["getIfPresent", "set", "setMany", "remove", "removeMany", "invalidate", "update", "keys"])
    func waitForStartingPeerSpendsTheDeadline(call: String) async throws {
        let firstTimeout = Lock<TimeSpan?>(nil)
        try await withScriptedOwner { request, _, _ in
            guard request.kind != .readClock, request.cache.count > 0 else { return false }
            firstTimeout.withLock { $0 = $0 ?? request.timeout ?? .zero }
            return true
        } _: { peer, cache, _ in
            let lifecycle = peer.cluster.lifecycle
            try await eventually("the peer has started") { lifecycle.isRunning }
            lifecycle.setJoined(false)
            try await withThrowingTaskGroup(of: Void.self) { group in
                defer { group.cancelAll() }
                group.addTask {
                    switch call {
                    case "getIfPresent":
                        _ = try await cache.getIfPresent(1)
                    case "set":
                        try await cache.set(1, 1)
                    case "setMany":
                        try await cache.setMany([1: 1, 2: 2])
                    case "remove":
                        try await cache.remove(1)
                    case "removeMany":
                        try await cache.removeMany([1, 2])
                    case "invalidate":
                        await cache.invalidate(1)
                    case "update":
                        try await cache.update(1) { $0 = 1 }
                    default:
                        _ = try await cache.keys()
                    }
                }
                try await eventually("the call waits") {
                    if case .discovering(_, _?) = lifecycle.currentPhase {
                        true
                    } else {
                        false
                    }
                }
                try await ClusterClock.sleep(for: .milliseconds(400))
                lifecycle.setJoined(true)
                try await eventually("the owner has received a request") { firstTimeout.withLock { $0 != nil } }
                #expect(try #require(firstTimeout.withLock { $0 }) <= .milliseconds(600))
            }
        }
    }

    @Test(arguments: [RequestKind.getMany, .writeMany]) func leftoverKeysKeepTheDeadlineOfTheirBatch(batch: RequestKind) async throws {
        let single: RequestKind = batch == .getMany ? .get : .set
        try await withScriptedOwner { request, connection, peer in
            guard request.kind == batch || request.kind == single else { return false }
            let id = request.id
            let kind = request.kind
            let delay: Duration = request.kind == batch ? .milliseconds(700) : .milliseconds(200)
            Task {
                try await ClusterClock.sleep(for: delay)
                // To refuse a `setMany`, an owner responds with `.ok` and marks each refused key in the response body.
                var refusal = WireResponse(id: id, status: kind == .writeMany ? .ok : .notOwner)
                refusal.placement = peer.cluster.table.routing.digest
                [1, 1 as UInt8].withUnsafeBytes { refused in
                    if kind == .writeMany {
                        refusal.value = refused
                    }
                    connection.respond(refusal)
                }
            }
            return true
        } _: { _, cache, owner in
            await #expect(throws: PeerCacheError.self) {
                if batch == .getMany {
                    _ = try await cache.getMany([1, 2])
                } else {
                    try await cache.setMany([1: 1, 2: 2])
                }
            }
            try await eventually("the owner has received a single request") { owner.count(of: single) > 0 }
            #expect(owner.count(of: single) <= 4, "for each key, only two round trips of 200 ms can start in the remaining 300 ms")
        }
    }

    /// In a cache-only cache, the keys are written individually. The test writes one more key than the concurrency limit allows, so the last
    /// write cannot start until an earlier write has finished.
    @Test func individualWritesOfSetManyShareOneDeadline() async throws {
        let width = LoadLimiter.maxConcurrency
        let received = Lock(0)
        try await withScriptedOwner(options: .cacheOnly()) { request, connection, peer in
            guard request.kind == .set else { return false }
            let isEarly = received.withLock { exchange(&$0, with: $0 + 1) } < width
            Self.respond(isEarly ? .ok : .notOwner, to: request.id, on: connection, of: peer, after: .milliseconds(isEarly ? 700 : 200))
            return true
        } _: { _, cache, owner in
            let values = Dictionary(uniqueKeysWithValues: (0...width).map { ($0, $0) })
            await #expect(throws: PeerCacheError.self) { try await cache.setMany(values) }
            try await eventually("the owner has received a request") { owner.count(of: .set) > 0 }
            #expect(owner.count(of: .set) <= width + 2, "only two round trips of 200 ms can start in the remaining 300 ms")
        }
    }

    @Test func largeValuesGetMoreTime() async throws {
        try await withRunningPeer(testConfiguration()) { peer in
            let now = ClusterClock.monotonicNow
            #expect(peer.cluster.batchDeadline(keyCount: 10, byteCount: 20 << 20) >= now + peer.cluster.callTimeout * 3)
        }
    }

    @Test func batchesOfSetManyShareOneDeadline() async throws {
        let timeouts = Lock<[TimeSpan]>([])
        try await withScriptedOwner { request, connection, _ in
            guard request.kind == .writeMany else { return false }
            timeouts.withLock { $0.append(request.timeout ?? .zero) }
            let id = request.id
            Task {
                try await ClusterClock.sleep(for: .milliseconds(700))
                Self.respond(to: id, on: connection, with: ByteBuffer(repeating: 0, count: 2))
            }
            return true
        } _: { _, cache, owner in
            // Two of these values fit into one request. The owner acknowledges single writes at once.
            let value = ByteBuffer(repeating: 0, count: 60_000)
            try? await cache.untyped.batchWriter.writeMany(
                (0..<8).map { .init(key: cache.untyped.descriptor.key($0.keyBytes), value: value) },
                ttl: nil,
                since: ClusterClock.monotonicNow
            )
            try await eventually("the owner has received a request") { owner.count(of: .writeMany) > 0 }
            #expect(timeouts.withLock { $0 }.dropFirst().allSatisfy { $0 <= .milliseconds(300) }, "the first batch used 700 of the 1000 ms")
        }
    }

    @Test(arguments: [Call.set, .update]) func placementChangeDoesNotRestartWaitForUnresponsiveOwner(call: Call) async throws {
        try await withScriptedOwner { request, _, peer in
            guard request.kind == call.request else { return false }
            Task { Self.changePlacement(at: peer) }
            return true
        } _: { _, cache, owner in
            // The owner still answers probes, like one that has queued the update behind others.
            try await expectError(call == .set ? .indeterminate : .overloaded) { try await call.run(on: cache) }
            try await eventually("the owner has received a request") { owner.count(of: call.request) > 0 }
            #expect(owner.count(of: call.request) == 1, "the first request used up the deadline")
        }
    }

    /// If only one direction of a connection stalls, the owner's gossip still arrives, although it receives no requests.
    @Test func readGivesUpOnAnOwnerThatSendsButDoesNotAnswer() async throws {
        try await withScriptedOwner { _, _, _ in
            true
        } _: { peer, cache, owner in
            stopLeaseRenewals(of: peer)
            let connection = try #require(owner.connection(to: peer.cluster.me))
            let sentCount = Lock(0)
            let sender = Task {
                while true {
                    connection.post(Message(.readClock))
                    sentCount.withLock { $0 += 1 }
                    try await ClusterClock.sleep(for: .milliseconds(100))
                }
            }
            defer { sender.cancel() }
            try await expectError(.peerUnreachable) { _ = try await cache.get(1) }
            #expect(sentCount.withLock { $0 } <= 15, "ten messages are sent before the deadline, and a few while it is noticed")

            // The owner is alive and may have acknowledged a logout, so a session must not come from a replica.
            let sessions = SessionStore(peer, name: "logins", options: .sessions(ttl: .hours(1)))
            let error = try await expectError(.peerUnreachable) { _ = try await sessions.entry("id") }
            #expect(error?.underlying is SlowOwnerError)
        }
    }

    /// The scripted owner always answers renewals. In a large cluster, most connections carry none.
    private func stopLeaseRenewals(of peer: CachePeer) {
        peer.engine.replicator.lease.startOver(as: peer.cluster.me)
        peer.engine.replicator.lease.holdForever()
    }

    // MARK: Sessions

    enum SessionCall: CaseIterable {
        case get
        case set
        case setIfAbsent
        case remove

        func run(on sessions: SessionStore) async throws {
            switch self {
            case .get:
                _ = try await sessions.entry("id")
            case .set:
                try await sessions.set("id", 1)
            case .setIfAbsent:
                _ = try await sessions.setIfAbsent("id", 1)
            case .remove:
                try await sessions.remove("id")
            }
        }
    }

    @Test(arguments: SessionCall.allCases) func stepsOfSessionCallShareOneDeadline(call: SessionCall) async throws {
        let kinds: [RequestKind] = [.get, .readForUpdate, .set, .remove]
        try await withScriptedOwner { request, connection, peer in
            guard kinds.contains(request.kind) else { return false }
            Self.respond(.notOwner, to: request.id, on: connection, of: peer, after: .milliseconds(200))
            return true
        } _: { peer, _, owner in
            let sessions = SessionStore(peer, name: "logins", options: .sessions(ttl: .hours(1)))
            try await expectError(.peerUnreachable) { try await call.run(on: sessions) }
            let requestCount = kinds.reduce(0) { $0 + owner.count(of: $1) }
            #expect(requestCount <= 6, "at most five round trips of 200 ms start within one second, and one more for a remaining key")
        }
    }

    /// The owner answers probes, so a read that might be waiting for a loader would get the whole `loadTimeout`.
    @Test(arguments: SessionCall.allCases) func sessionReadDoesNotWaitForALoader(call: SessionCall) async throws {
        let timeouts = Lock<[TimeSpan]>([])
        try await withScriptedOwner { request, _, _ in
            guard request.kind == .get else { return false }
            timeouts.withLock { $0.append(request.timeout ?? .max) }
            return true
        } _: { peer, _, _ in
            let sessions = SessionStore(peer, name: "logins", options: .sessions(ttl: .hours(1)))
            try? await call.run(on: sessions)
            let longestTimeout = try #require(timeouts.withLock { $0.max() })
            #expect(longestTimeout <= .milliseconds(1_250), "the deadline, and the time to notice an unresponsive owner")
        }
    }

    @Test func sessionReadAfterTheDeadlineGetsOnlyTheMinimumTimeout() async throws {
        let lastTimeout = Lock<TimeSpan?>(nil)
        try await withScriptedOwner { request, _, _ in
            guard request.kind == .get else { return false }
            lastTimeout.withLock { $0 = request.timeout }
            return true
        } _: { peer, _, _ in
            let sessions = SessionStore(peer, name: "logins", options: .sessions(ttl: .hours(1)))
            try await expectError(.peerUnreachable) { _ = try await sessions.entry("id") }
            #expect(lastTimeout.withLock { $0 } == .milliseconds(250))
        }
    }

    @Test func sessionIDDoesNotCountAsUnusedBecauseItsOwnerIsSlow() async throws {
        try await withScriptedOwner { request, _, _ in
            request.kind == .get
        } _: { peer, _, owner in
            let sessions = SessionStore(peer, name: "logins", options: .sessions(ttl: .hours(1)))
            try await expectError(.peerUnreachable) { _ = try await sessions.setIfAbsent("id", 1) }
            #expect(owner.count(of: .readForUpdate) == 0)
        }
    }

    @Test(arguments: [Duration.milliseconds(200), .seconds(2)])
    func sessionReadDoesNotFallBackOnAReplicaOfASlowOwner(requestTimeout: Duration) async throws {
        try await withRunningPeer(testConfiguration { $0.requestTimeout = requestTimeout }) { peer in
            let sessions = SessionStore(peer, options: .sessions(ttl: .hours(1)))
            let cache = try #require(peer.engine.caches["sessions"]).descriptor
            let ids = (0..<20).map { "session-\($0)" }
            for id in ids {
                try await sessions.set(id, "removed at the owner")
            }
            try await ScriptedPeer.join(peer, weight: 1, script: { _ in .ok }, answer: { request, _ in request.kind == .get }) { _, _ in
                try await eventually("the owner is placed") { peer.cluster.routing.placement.members.count == 2 }
                let id = try #require(ids.first { !peer.cluster.routing.isOwned(cache.hash(SessionKeys($0).hashed)) })
                let error = try await expectError(.peerUnreachable) { _ = try await sessions.entry(id) }
                #expect(error?.underlying is SlowOwnerError)
            }
        }
    }

    /// The connection is idle while a delayed caller waits for a thread. That silence says nothing about the owner.
    @Test func delayedSessionReadDoesNotTakeASlowOwnerForUnresponsive() async throws {
        let runtime = try #require(CurrentRuntime.simulated as? TestRuntime)
        let caller = SimulatedProcess(on: runtime, wallClockError: .zero)
        caller.preemptTasks(during: .hours(1), upTo: .seconds(1))
        try await withScriptedOwner { request, _, _ in
            request.kind == .get
        } _: { peer, _, _ in
            let sessions = SessionStore(peer, name: "logins", options: .sessions(ttl: .hours(1)))
            stopLeaseRenewals(of: peer)
            for _ in 0..<10 {
                let read = Task(executorPreference: caller) {
                    try await Deadline.limit(to: ClusterClock.monotonicNow) { try await sessions.entry("id") }
                }
                let error = try await expectError(.peerUnreachable) { _ = try await read.value }
                #expect(error?.underlying is SlowOwnerError)
            }
        }
    }

    @Test func createDoesNotLookUpItsNewSessionID() async throws {
        try await withScriptedOwner { request, _, _ in
            request.kind == .get
        } _: { peer, _, owner in
            _ = try await SessionStore(peer, name: "logins", options: .sessions(ttl: .hours(1))).create(1)
            #expect(owner.count(of: .get) == 0)
        }
    }

    /// If the logout removed a legacy session, a repeated logout would find none, and would store no marker.
    @Test func logoutThatSkipsItsMarkerLeavesThePlainKey() async throws {
        let plainRemovals = Lock(0)
        try await withScriptedOwner { request, connection, peer in
            if request.kind == .remove, request.key.elementsEqual("id".utf8) {
                plainRemovals.withLock { $0 += 1 }
                return false
            }
            guard [.get, .set, .remove].contains(request.kind) else { return false }
            Self.respond(.notOwner, to: request.id, on: connection, of: peer, after: .milliseconds(10))
            return true
        } _: { peer, _, _ in
            let sessions = SessionStore(peer, name: "logins", options: .sessions(ttl: .hours(1)))
            try await expectError(.peerUnreachable) { try await sessions.remove("id") }
            #expect(plainRemovals.withLock { $0 } == 0)
        }
    }

    // MARK: Transactions

    private static func respond(to id: UInt64, on connection: PeerConnection, with value: ByteBuffer) {
        var response = WireResponse(id: id, status: .ok)
        value.withUnsafeReadableBytes { bytes in
            response.value = bytes
            connection.respond(response)
        }
    }

    private static func grantLock(to id: UInt64, on connection: PeerConnection, found: FoundValue? = nil) {
        respond(
            to: id,
            on: connection,
            with: LockReply(valueBytesMax: 1 << 20, values: [VersionedValue(found: found, latestKnownStamp: .zero)]).encoded()
        )
    }

    /// Locks key 1, and then sleeps until the lock's deadline has been exceeded by `elapsed`.
    private func lock(_ cache: Cache<Int, Int>, thenSpend elapsed: Duration) async throws -> LockedKeys {
        let deadline = ClusterClock.monotonicNow + .seconds(3)
        let locked = try await LockedKeys(
            [cache.untyped.descriptor.key(1.keyBytes)],
            of: cache.untyped,
            .write,
            valueBytesMax: nil,
            deadline: deadline
        )
        try await ClusterClock.sleep(for: elapsed + (deadline - ClusterClock.monotonicNow).duration)
        return try #require(locked)
    }

    private func expectBothAttemptsToFail(_ locked: LockedKeys) async throws {
        let change = ByteCache.Change.store(ByteBuffer(string: "1"), ttl: nil)
        #expect(try await !locked.writeIfLocked(change, to: 1.keyBytes))
        try await expectError(.peerUnreachable) { try await locked.writeWithoutLock(change, to: 1.keyBytes) }
    }

    @Test func writeAfterLostLockKeepsTheDeadlineOfTheTransaction() async throws {
        try await withScriptedOwner { request, connection, peer in
            switch request.kind {
            case .lock:
                Self.grantLock(to: request.id, on: connection)
            case .compareAndSet, .readForUpdate:
                Self.respond(.notOwner, to: request.id, on: connection, of: peer, after: .milliseconds(200))
            default:
                return false
            }
            return true
        } _: { _, cache, owner in
            try await expectBothAttemptsToFail(try await lock(cache, thenSpend: .milliseconds(1700)))
            try await eventually("the owner has received the second attempt") { owner.count(of: .readForUpdate) > 0 }
            #expect(owner.count(of: .readForUpdate) == 1, "the first attempt left no time for a retry")
        }
    }

    /// A transaction that is past its deadline skips an unresponsive owner. Otherwise, a large transaction would wait for separate timeouts
    /// for each of its keys.
    @Test(.realTime) func overdueTransactionSkipsAnUnresponsiveOwner() async throws {
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        let stall = DispatchSemaphore(value: 0)
        defer { group.shutdownGracefully { _ in } }
        try await withScriptedOwner(group: group) { request, connection, _ in
            if request.kind == .inspect {
                stall.wait()
            }
            if request.kind == .lock {
                Self.grantLock(to: request.id, on: connection)
            }
            return request.kind == .lock
        } _: { _, cache, owner in
            let locked = try await lock(cache, thenSpend: .seconds(2))
            let timeout = RequestTimeout(.seconds(60))
            do {
                defer { stall.signal() }
                // This call returns when the connection has declared the owner unresponsive.
                _ = await cache.untyped.cluster.call(
                    owner.id,
                    cache.untyped.descriptor.message(.inspect),
                    timeout: timeout,
                    waiting: .unlessUnresponsive()
                )
                try await expectBothAttemptsToFail(locked)
            }
            _ = await cache.untyped.cluster.call(owner.id, Message(.readClock), timeout: timeout)
            #expect(owner.count(of: .compareAndSet) + owner.count(of: .readForUpdate) == 0)
        }
    }

    /// Locking a key can take two extra requests. One completes a pending removal of the key, and the other fetches a large value. Both
    /// requests must use the lock's deadline.
    @Test(arguments: [RequestKind.remove, .get]) func stepsOfLockingKeepTheDeadlineOfTheLock(step: RequestKind) async throws {
        let large = FoundValue(
            bytes: ByteBuffer(repeating: 0, count: 100_000),
            object: nil,
            stamp: .zero,
            ttl: nil,
            source: .own
        )
        let shortestTimeout = Lock(TimeSpan.max)
        try await withScriptedOwner { request, connection, _ in
            if request.kind == step {
                shortestTimeout.withLock { $0 = min($0, request.timeout ?? .zero) }
            }
            if request.kind == .lock {
                Self.grantLock(to: request.id, on: connection, found: large)
            }
            return request.kind == .lock || request.kind == step
        } _: { peer, cache, _ in
            let untyped = cache.untyped
            let key = 1.keyBytes
            if step == .remove {
                untyped.fences.pendingRemovals.enqueue(.key(OwnedKey(untyped.descriptor.key(key), of: untyped.descriptor)))
            }
            try await eventually("a request has less time than requestTimeout") {
                let deadline = ClusterClock.monotonicNow + .milliseconds(500)
                _ = try? await ByteCache(peer, cache.name).lock([key], .read, valueBytesMax: 1 << 20, until: deadline)
                return shortestTimeout.withLock { $0 } <= .milliseconds(500)
            }
        }
    }
}
