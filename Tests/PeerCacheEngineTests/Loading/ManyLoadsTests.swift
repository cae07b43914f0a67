@testable import PeerCache
import PeerCacheCore
import PeerCacheTransport
import Testing
@testable import PeerCacheTestSupport
import PeerCacheTestTraits
import PeerCacheTesting

/// Tests `getMany` with keys that are not cached and must be loaded.
@Suite(.simulated, .timeLimit(.minutes(2))) struct ManyLoadsTests {
    /// Records the total number of loads, and the largest number of loads that ran at the same time.
    private final class Gauge: Sendable {
        private let state = Lock((running: 0, most: 0, all: 0))
        var peak: Int { state.withLock { $0.most } }
        var total: Int { state.withLock { $0.all } }

        func run(_ body: () async throws -> Void) async rethrows {
            state.withLock { state in
                state.running += 1
                state.all += 1
                state.most = max(state.most, state.running)
            }
            defer { state.withLock { $0.running -= 1 } }
            try await body()
        }
    }

    private func caches(
        _ peers: [CachePeer],
        _ options: CacheOptions,
        load: @escaping @Sendable (Int) async throws -> Void
    ) -> (caches: [Cache<Int, Int>], gauges: [Gauge]) {
        let gauges = peers.map { _ in Gauge() }
        let caches = zip(peers, gauges).map { peer, gauge in
            peer.cache("many", key: Int.self, value: Int.self, codec: .json, options: options) { key -> Int? in
                try await gauge.run { try await load(key) }
                return key
            }
        }
        return (caches, gauges)
    }

    /// An instance limits its concurrent loads because it has only a limited number of database connections. Without the limit, a load
    /// could wait longer than `loadTimeout` for a connection and fail.
    @Test(arguments: [CacheOptions.LoadsOn.caller, .owner])
    func eachInstanceLimitsConcurrentLoads(loadsOn: CacheOptions.LoadsOn) async throws {
        try await withCluster(of: 3) { peers in
            let (caches, gauges) = caches(peers, .reloadable().with(nearFor: .zero, loadsOn: loadsOn)) { _ in
                try await ClusterClock.sleep(for: .milliseconds(1))
            }
            let found = try await caches[0].getMany(0..<9000)
            #expect(found.count == 9000)
            #expect(found.allSatisfy { $0.key == $0.value })
            #expect(gauges.prefix(loadsOn == .owner ? 3 : 1).allSatisfy { 1...64 ~= $0.peak }, "\(gauges.map(\.peak)) at a time")
            #expect(gauges.reduce(0) { $0 + $1.total } == 9000)
        }
    }

    /// One `getMany` may ask for more keys than `loadsMax`, the limit on concurrent loads. For example, it may ask for 60,000 keys while
    /// `loadsMax` has its default of 8,192.
    @Test(arguments: [CacheOptions.LoadsOn.caller, .owner])
    func getManyStaysWithinLoadsMax(loadsOn: CacheOptions.LoadsOn) async throws {
        try await withCluster(of: 2, configure: { $0.limits.loadsMax = 5 }) { peers in
            let (caches, gauges) = caches(peers, .reloadable().with(nearFor: .zero, loadsOn: loadsOn)) { _ in
                try await ClusterClock.sleep(for: .milliseconds(1))
            }
            let found = try await caches[0].getMany(0..<500)
            #expect(found.count == 500)
            #expect(gauges.allSatisfy { $0.peak <= 5 })
            #expect(gauges.map { $0.total > 0 } == [true, loadsOn == .owner])
            #expect(peers.allSatisfy { $0.snapshot().caches["many"]?.loadsRefused == 0 }, "no load was rejected")
        }
    }

    @Test(arguments: [CacheOptions.LoadsOn.caller, .owner])
    func loadsMayTakeLongerThanOneRequest(loadsOn: CacheOptions.LoadsOn) async throws {
        try await withCluster(of: 2, configure: { $0.requestTimeout = .seconds(3) }) { peers in
            // The caller waits for 4 s.
            let options = CacheOptions.reloadable().with(nearFor: .zero, loadTimeout: .seconds(3), loadsOn: loadsOn)
            let (caches, gauges) = caches(peers, options) { _ in try await ClusterClock.sleep(for: .milliseconds(700)) }
            let found = try await caches[0].getMany(0..<800)
            #expect(found.count == 800)
            #expect(gauges.reduce(0) { $0 + $1.total } == 800, "each key was loaded once")
        }
    }

    @Test(arguments: [CacheOptions.LoadsOn.caller, .owner])
    func ownKeysLoadAtTheSameTimeAsTheOthers(loadsOn: CacheOptions.LoadsOn) async throws {
        try await withCluster(of: 3) { peers in
            let allLoads = Gauge()
            let (caches, _) = caches(peers, .reloadable().with(nearFor: .zero, loadsOn: loadsOn)) { _ in
                try await allLoads.run { try await ClusterClock.sleep(for: .milliseconds(200)) }
            }
            let found = try await caches[0].getMany(0..<40)
            #expect(found.count == 40)
            #expect(allLoads.peak == 40)
        }
    }

    /// After `getMany` is cancelled, no more of its loads may start.
    @Test(arguments: [CacheOptions.LoadsOn.caller, .owner])
    func cancellingGetManyCancelsItsLoads(loadsOn: CacheOptions.LoadsOn) async throws {
        try await withCluster(of: 2) { peers in
            let (caches, gauges) = caches(peers, .reloadable().with(nearFor: .zero, loadsOn: loadsOn)) { _ in
                try await ClusterClock.sleep(for: .seconds(1))
            }
            let call = Task { try await caches[0].getMany(0..<3000) }
            try await PeerCacheTestSupport.eventually("the loads have started") { gauges.contains { $0.total >= 64 } }
            call.cancel()
            await #expect(throws: CancellationError.self) { try await call.value }
            try await PeerCacheTestSupport.eventually("no load runs") {
                peers.allSatisfy { $0.snapshot().caches["many"]?.loadsRunning == 0 }
            }
            #expect(gauges.allSatisfy { $0.total < 200 }, "\(gauges.map(\.total))")
        }
    }

    // MARK: Observers, whose batches the owners load

    /// Runs `body` with an observer's cache, and the gauges of the two members.
    private func withObserver(
        loadTime: Duration,
        _ body: (_ cache: Cache<Int, Int>, _ gauges: [Gauge], _ members: [CachePeer]) async throws -> Void
    ) async throws {
        try await withTestCluster(2, configure: { $0.requestTimeout = .seconds(3) }) { cluster in
            let options = CacheOptions.reloadable().with(nearFor: .zero, loadTimeout: .seconds(3))  // The caller waits for 4 s.
            let (_, gauges) = caches(cluster.peers, options) { _ in try await ClusterClock.sleep(for: loadTime) }
            try await cluster.withObserver { observer in
                let cache = observer.cache("many", key: Int.self, value: Int.self, codec: .json, options: options)
                try await body(cache, gauges, cluster.peers)
            }
        }
    }

    /// The owner sends a partial result before the request times out, and the caller then requests the remaining keys.
    @Test func ownersLoad64KeysAtATimeAcrossSeveralRequests() async throws {
        try await withObserver(loadTime: .milliseconds(700)) { cache, gauges, _ in
            let found = try await cache.getMany(0..<1_200)
            #expect(found.count == 1_200)
            #expect(gauges.map(\.peak) == [64, 64])
            #expect(gauges.reduce(0) { $0 + $1.total } == 1_200, "each key was loaded once")
        }
    }

    @Test func cancellingAnObserversGetManyCancelsTheOwnersLoads() async throws {
        try await withObserver(loadTime: .seconds(1)) { cache, gauges, members in
            let call = Task { try await cache.getMany(0..<3000) }
            try await PeerCacheTestSupport.eventually("the loads have started") { gauges.contains { $0.total >= 64 } }
            call.cancel()
            await #expect(throws: CancellationError.self) { try await call.value }
            try await PeerCacheTestSupport.eventually("no load runs") {
                members.allSatisfy { $0.snapshot().caches["many"]?.loadsRunning == 0 }
            }
            #expect(gauges.allSatisfy { $0.total < 200 }, "\(gauges.map(\.total))")
        }
    }

    @Test(arguments: [false, true]) func eachOwnerCallsItsBatchLoaderOnce(isObserver: Bool) async throws {
        try await withTestCluster(2) { cluster in
            let calls = Gauge()
            let caches = cluster.peers.map { peer in
                peer.cache("many", key: Int.self, value: Int.self, options: .reloadable().with(loadsOn: .owner), batch: 1_000) { keys in
                    try await calls.run { try await ClusterClock.sleep(for: .milliseconds(10)) }
                    return Dictionary(uniqueKeysWithValues: keys.map { ($0, Loaded($0)) })
                }
            }
            try await cluster.withObserver { observer in
                let reader = isObserver ? observer.cache("many", key: Int.self, value: Int.self, options: .reloadable()) : caches[0]
                // An observer's first call waits for its connections.
                _ = try await reader.getMany(500..<520)
                let callsBefore = calls.total
                let found = try await reader.getMany(0..<500)
                #expect(found.count == 500)
                #expect(calls.total - callsBefore == 2)
            }
        }
    }
}
