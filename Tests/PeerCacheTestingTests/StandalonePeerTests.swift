import PeerCacheCore
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests `CachePeer.alone()` the way an application's unit tests would use it.
@Suite(.realTime, .timeLimit(.minutes(1))) struct StandalonePeerTests {
    private let clock = ManualClock()

    private struct Offline: Error {}

    @Test func valuesExpireWhenTheClockAdvances() async throws {
        let users = try CachePeer.alone(clock: clock).cache(
            "users",
            key: Int.self,
            value: String.self,
            options: .reloadable(ttl: .seconds(60))
        )
        try await users.set(1, "Ada")
        try await users.set(2, "Grace", ttl: .seconds(3600))
        clock.advance(by: .seconds(59))
        try await users.expect(1, "Ada")
        clock.advance(by: .seconds(1))
        try await users.expect(1, nil)
        try await users.expect(2, "Grace")
        clock.advance(by: .seconds(50 * 365 * 86_400))
        try await users.expect(2, nil)
        try await users.set(3, "Edsger")
        try await users.expect(3, "Edsger")
        clock.advance(by: .seconds(60))
        #expect(users.peek(3) == nil)
    }

    @Test func everyOperationWorks() async throws {
        let peer = try CachePeer.alone()
        let loads = Lock(0)
        let squares = peer.cache("squares", key: Int.self, value: Int.self) { key in
            loads.withLock { $0 += 1 }
            return key < 0 ? nil : key * key
        }
        #expect(peer.readiness.isReady, "\(peer.readiness.reasons)")
        for _ in 0..<2 {
            try await squares.expect(4, 16)
        }
        #expect(loads.withLock { $0 } == 1)
        #expect(try await squares.getMany([1, 2, -3]) == [1: 1, 2: 4])
        try await squares.set(5, 7)
        try await squares.update(5) { $0 = ($0 ?? 0) + 1 }
        try await squares.expect(5, 8)
        try await squares.remove(5)
        try await squares.expect(5, 25)
        #expect(try await Set(squares.keys().keys) == [1, 2, 4, 5])
        #expect(try await squares.explain(4).isOwnedHere)
        try await squares.removeAll()
        #expect(squares.peek(4) == nil)
        #expect(peer.snapshot().caches["squares"]?.sets == 2)
        #expect(peer.address == nil)
    }

    /// The test does not have to wait for the timeout in real time.
    @Test func loadsTimeOutWhenTheClockAdvances() async throws {
        let (started, startSignal) = AsyncStream.makeStream(of: Void.self)
        let slow = try CachePeer.alone(clock: clock).cache("slow", key: Int.self, value: String.self) { _ in
            startSignal.yield()
            try await Task.sleep(for: .seconds(3600))
            return ""
        }
        async let failure = expectError(.loadTimedOut) { _ = try await slow.get(1) }
        for await _ in started {
            break
        }
        clock.advance(by: .seconds(10))
        _ = try await failure
    }

    @Test func staleValuesAreServedWhileTheSourceFails() async throws {
        let isOnline = Lock(true)
        let prices = try CachePeer.alone(clock: clock).cache(
            "prices",
            key: String.self,
            value: Int.self,
            options: .reloadable(ttl: .seconds(60)).with(staleFor: .seconds(600), absentFor: .seconds(5))
        ) { name in
            guard isOnline.withLock(\.self) else { throw Offline() }
            return name == "lamp" ? 20 : nil
        }
        try await prices.expect("lamp", 20)
        try await prices.expect("sofa", nil)
        isOnline.withLock { $0 = false }
        clock.advance(by: .seconds(4))
        try await prices.expect("sofa", nil)
        clock.advance(by: .seconds(300))
        try await prices.expect("lamp", 20)
        await #expect(throws: Offline.self) { try await prices.get("sofa") }
        clock.advance(by: .seconds(600))
        await #expect(throws: Offline.self) { try await prices.get("lamp") }
    }

    /// Code under test may run the peer, as it does in production.
    @Test func peerCanBeRunAndShutDown() async throws {
        let peer = try CachePeer.alone()
        let cache = peer.cache("c", key: Int.self, value: String.self, options: .reloadable())
        try await cache.set(1, "before")
        try await withGracefulShutdown(peer) {
            try await eventually("the peer is running") {
                if case .alone(isRun: true) = peer.cluster.lifecycle.currentPhase {
                    true
                } else {
                    false
                }
            }
            try await expectError(.alreadyRunning) { try await peer.run() }
            try await cache.expect(1, "before")
        }
        try await expectError(.shuttingDown) { _ = try await cache.get(1) }
    }

    /// On a standalone peer, a strict cache needs no other voters but still rejects the operations that strict caches do not support.
    @Test func strictCachesWork() async throws {
        let stock = try CachePeer.alone().cache(
            "stock",
            key: Int.self,
            value: Int.self,
            options: .strict
        )
        try await stock.set(1, 5)
        try await stock.expect(1, 5)
        try await expectError(.invalidConfiguration) { _ = try await stock.update(1) { $0 } }
    }

    @Test func invalidSettingsThrow() async throws {
        try await expectError(.invalidConfiguration) { _ = try CachePeer.alone { $0.memory = .megabytes(1) } }
        let cache = try CachePeer.alone().cache("c", key: Int.self, value: Int.self, options: .reloadable().with(copies: 9))
        try await expectError(.invalidConfiguration) { _ = try await cache.get(1) }
    }

    /// A test may create a peer and its cache in one expression, and keep only the cache. Loads must still time out. Releasing the cache
    /// must also free the peer.
    @Test func cachesOutliveTheirPeer() async throws {
        weak var store: ByteStore?
        do {
            let cache = try CachePeer.alone(clock: clock).cache(
                "c",
                key: Int.self,
                value: Int.self,
                options: .reloadable().with(loadTimeout: .milliseconds(20))
            ) { key in
                if key == 0 {
                    try await Task.sleep(for: .seconds(3600))
                }
                return key
            }
            store = cache.untyped.entries.store
            try await cache.expect(1, 1)
            try await expectError(.loadTimedOut) { _ = try await cache.get(0) }
        }
        try await eventually("the peer is freed") { store == nil }
    }

    @Test func everywhereValueOutlivesItsPeer() async throws {
        let value = try CachePeer.alone().everywhere("v", initially: 0, refreshEvery: .seconds(60)) {
            try await ClusterClock.sleep(for: .milliseconds(300))
            return 1
        }
        try await value.waitUntilLoaded()
        #expect(value.value == 1)
    }
}
