import PeerCacheCore
import PeerCacheTestRuntime
import PeerCacheTestTraits
import PeerCacheTesting
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Tests the limits of loading on the caller's instance. The durations are in simulated time.
@Suite(.simulated, .timeLimit(.minutes(5))) struct CallerLoadTests {
    private static let fast = TwinDatabase.Connection(latency: .milliseconds(5))
    private static let slow = TwinDatabase.Connection(latency: .seconds(3))
    private static let broken = TwinDatabase.Connection(latency: .milliseconds(5), fails: true)
    private static let headStart = Duration.milliseconds(50)

    private func withService(
        loader: TwinService.Loader = .single,
        options: CacheOptions = .reloadable(),
        requestsMax: Int = 8_192,
        _ body: (TestCluster, TwinService) async throws -> Void
    ) async throws {
        try await withTestCluster(3, configure: { $0.limits.requestsPerPeerMax = requestsMax }) { cluster in
            let database = TwinDatabase(latencies: cluster.peers.map { _ in Self.fast.latency })
            let service = TwinService(cluster.peers, database: database, loader: loader, options: options)
            try await cluster.settle()
            try await body(cluster, service)
        }
    }

    @Test(arguments: [1, -1]) func crowdSharesOneSlowLoadAndFewRequests(key: Int) async throws {
        try await withService(requestsMax: 320) { _, service in
            service.database.connections = [Self.slow, Self.slow, Self.slow]
            try await service.readAll(Array(repeating: key, count: 334), on: 0..<3)
            #expect(service.database.takeQueries().count == 1)
        }
    }

    @Test func crowdForAMissingRowDoesNotLoadInTurn() async throws {
        try await withService { _, service in
            service.database.connections[1].latency = .zero
            for key in -4..<0 {
                try await service.readAll(Array(repeating: key, count: 400), on: 1..<2)
                #expect(service.database.takeQueries().count <= 4)
            }
        }
    }

    /// The reader has the leases of its own keys at once, and those of the other owners a round trip later.
    @Test func coldGetManyMakesOneQueryOnASlowNetwork() async throws {
        let runtime = try #require(CurrentRuntime.simulated as? TestRuntime)
        try await withService(loader: .batch) { _, service in
            runtime.setNetworkLatency(.milliseconds(2))
            let keys = (0..<3).flatMap { service.keys(ownedBy: $0, count: 2) }
            _ = try await service.caches[1].getMany(keys)
            #expect(service.database.takeQueries().map(\.keys.count) == [keys.count])
        }
    }

    @Test func waitersForManyKeysLeaveRoomForOtherCalls() async throws {
        try await withService(requestsMax: 32) { _, service in
            service.database.connections = [Self.slow, Self.slow, Self.slow]
            let keys = service.keys(ownedBy: 0, count: 41)
            async let first: Void = service.readAll(keys.dropFirst(), on: 0..<1)
            async let waiting: Void = service.readAll(keys.dropFirst(), on: 1..<2)
            try await ClusterClock.sleep(for: .seconds(1))
            try await service.caches[1].remove(keys[0])
            _ = try await (first, waiting)
        }
    }

    /// The longer queries take more than half of `loadTimeout`.
    @Test(arguments: [TwinService.Call.get, .getOrLoad], [Duration.seconds(3), .seconds(6)])
    func slowDatabaseGetsFewSecondLoads(call: TwinService.Call, latency: Duration) async throws {
        try await withService { _, service in
            try await service.warmUp()
            service.database.connections = Array(repeating: .init(latency: latency), count: 3)
            for round in 0..<4 {
                try await service.readAll(100 * round..<100 * (round + 1), with: call, on: 0..<3)
            }
            // Each owner allows each instance at most three second loads in advance.
            #expect(service.database.takeQueries().count <= 400 + 40 + 27)
        }
    }

    @Test(arguments: [TwinService.Loader.single, .derived])
    func stuckInstanceDelaysManyKeysOnlyBriefly(loader: TwinService.Loader) async throws {
        try await withService(loader: loader) { _, service in
            try await service.warmUp()
            service.database.connections[0] = Self.slow
            async let stuck: Void = service.readAll(0..<200, on: 0..<1)
            try await ClusterClock.sleep(for: Self.headStart)
            let start = ClusterClock.monotonicNow
            try await service.readAll(0..<200, on: 1..<2)
            #expect(ClusterClock.monotonicNow - start < .milliseconds(700))
            try await stuck
        }
    }

    @Test func slowLoaderTakesOverFromAStuckInstanceBeforeTheTimeout() async throws {
        try await withService { _, service in
            service.database.connections = [Self.slow, Self.slow, Self.slow]
            let keys = service.keys(ownedBy: 0, count: 2)
            _ = try await service.caches[2].get(keys[0])
            service.database.connections[1].latency = .seconds(60)
            async let stuck = try? service.caches[1].get(keys[1])
            try await ClusterClock.sleep(for: Self.headStart)
            let row = try await service.caches[2].get(keys[1])
            #expect(row?.loadedBy == 2)
            _ = await stuck
        }
    }

    /// The early reader runs out of budget for second loads. The late reader's second loads cannot end before the timeout.
    @Test(arguments: [Duration.milliseconds(50), .milliseconds(9_800)])
    func timeoutOfAStuckInstanceFailsNoOtherInstance(readerDelay: Duration) async throws {
        try await withService { _, service in
            try await service.warmUp()
            service.database.connections = [.init(latency: .seconds(60)), Self.slow, Self.slow]
            let keys = (0..<3).flatMap { service.keys(ownedBy: $0, count: 5) }
            async let stuck: Void? = try? service.readAll(keys, on: 0..<1)
            try await ClusterClock.sleep(for: readerDelay)
            try await service.readAll(keys + keys, on: 1..<2)
            let hasStuckInstanceFailed = await stuck == nil
            #expect(hasStuckInstanceFailed)
        }
    }

    @Test(arguments: [false, true]) func loadOutlivesItsReaderOnlyWhileOthersWait(isAwaited: Bool) async throws {
        try await withService { _, service in
            service.database.connections = [Self.slow, Self.slow, Self.slow]
            let key = service.keys(ownedBy: 0, count: 1)[0]
            let first = Task { try await service.caches[1].get(key) }
            try await ClusterClock.sleep(for: Self.headStart)
            let second = Task { try await service.caches[2].get(key) }
            try await ClusterClock.sleep(for: Self.headStart)
            first.cancel()
            try await ClusterClock.sleep(for: Self.headStart)
            if isAwaited {
                #expect(try await second.value?.loadedBy == 1)
            } else {
                second.cancel()
                try await ClusterClock.sleep(for: .milliseconds(300))
            }
            #expect(service.database.runningCount == 0)
            #expect(service.database.takeQueries().count == 1)
        }
    }

    @Test(arguments: [0, 1]) func readerSurvivesTheShutdownOfTheOwnerOrTheHolder(leaver: Int) async throws {
        try await withService { cluster, service in
            service.database.connections[1].latency = .seconds(9)
            let key = service.keys(ownedBy: 0, count: 1)[0]
            async let holder = try? service.caches[1].get(key)
            try await ClusterClock.sleep(for: Self.headStart)
            async let reader = service.caches[2].get(key)
            try await ClusterClock.sleep(for: Self.headStart)
            try await cluster.stop(cluster.peers[leaver])
            let row = try await reader
            #expect(row?.loadedBy == 2)
            _ = await holder
        }
    }

    @Test func writeDuringALoadWins() async throws {
        try await withService { _, service in
            service.database.connections[1] = Self.slow
            let key = service.keys(ownedBy: 0, count: 1)[0]
            async let loaded = service.caches[1].get(key)
            try await ClusterClock.sleep(for: Self.headStart)
            try await service.caches[2].set(key, TwinDatabase.Row(version: 7, loadedBy: 2))
            _ = try await loaded
            for cache in service.caches {
                #expect(try await cache.get(key)?.version == 7)
            }
        }
    }

    @Test(arguments: [nil, Duration.zero]) func brokenOwnerDoesNotKeepOthersOnAnExpiredValue(softTimeout: Duration?) async throws {
        try await withService(options: .reloadable(ttl: .seconds(2)).with(staleFor: .seconds(600), softTimeout: softTimeout)) {
            _,
            service in
            let key = service.keys(ownedBy: 0, count: 1)[0]
            _ = try await service.caches[0].get(key)
            service.database.write(key)
            service.database.connections[0] = Self.broken
            try await ClusterClock.sleep(for: .seconds(3))
            for instance in [0, 1] {
                _ = try await service.caches[instance].get(key)
                try await ClusterClock.sleep(for: Self.headStart)
            }
            #expect(try await service.caches[1].get(key)?.version == 1)
        }
    }

    /// Each read comes after the key's backoff has ended, so only the owner's record of failures can hand the load to the reader.
    @Test func brokenOwnerDoesNotKeepARareReaderOnAnExpiredValue() async throws {
        try await withService(options: .reloadable(ttl: .seconds(2)).with(staleFor: .seconds(600), softTimeout: .zero)) { _, service in
            let key = service.keys(ownedBy: 0, count: 1)[0]
            _ = try await service.caches[0].get(key)
            service.database.write(key)
            service.database.connections[0] = Self.broken
            for _ in 0..<2 {
                try await ClusterClock.sleep(for: .seconds(10))
                _ = try await service.caches[1].get(key)
            }
            try await ClusterClock.sleep(for: Self.headStart)
            #expect(try await service.caches[1].getIfPresent(key)?.version == 1)
        }
    }

    @Test func loadsOnOwnerRunsTheOwnersLoader() async throws {
        try await withService(options: .reloadable().with(loadsOn: .owner)) { _, service in
            let keys = service.keys(ownedBy: 0, count: 3)
            let row = try await service.caches[1].get(keys[0])
            #expect(row?.loadedBy == 0)
            #expect(try await service.caches[1].getMany(keys).values.map(\.loadedBy) == [0, 0, 0])
        }
    }

    @Test func observersAndTheRedisPortUseTheOwnersLoader() async throws {
        try await withTestCluster(2, configure: { $0 = testConfiguration() }) { cluster in
            let configuration = testConfiguration(seeds: cluster.peers.compactMap(\.address)) { $0.role = .observer }
            let observer = try CachePeer(configuration: configuration)
            let run = Task { try await observer.run() }
            defer { run.cancel() }
            let peers = cluster.peers + [observer]
            let database = TwinDatabase(latencies: peers.map { _ in Self.fast.latency })
            let service = TwinService(peers, database: database)
            try await PeerCacheTestSupport.eventually("the observer is ready") { observer.readiness.isReady }
            try await cluster.settle()
            let keys = service.keys(ownedBy: 0, count: 4)

            _ = try await service.caches[2].get(keys[0])
            _ = try await service.caches[2].getMany(keys[1...2])
            let port = ByteCache(peers[1], "rows")
            _ = try await port.get(keys[3].keyBytes, freshness: .allWrites)
            #expect(database.takeQueries().count == keys.count)

            let rows = try await service.caches[0].getMany(keys)
            #expect(keys.map { rows[$0]?.loadedBy } == [0, 0, 0, 0])
            #expect(database.takeQueries().isEmpty)
        }
    }

    @Test func instanceWithoutTheLoaderUsesTheOwners() async throws {
        try await withTestCluster(2) { cluster in
            let database = TwinDatabase(latencies: [Self.fast.latency])
            let service = TwinService([cluster.peers[0]], database: database)
            let reader = cluster.peers[1].cache("rows", key: Int.self, value: TwinDatabase.Row.self, options: .reloadable())
            try await cluster.settle()
            let keys = service.keys(ownedBy: 0, count: 3)
            #expect(try await reader.get(keys[0])?.loadedBy == 0)
            #expect(try await reader.getMany(keys).values.map(\.loadedBy) == [0, 0, 0])
        }
    }

    @Test func getManyAtTheOwnerOutlastsTheTimeoutOfAStuckClosure() async throws {
        try await withService(options: .reloadable().with(loadsOn: .owner)) { _, service in
            try await service.warmUp()
            // The owner's second loads are too slow to earn their budget back.
            service.database.connections = [Self.slow, .init(latency: .seconds(60)), Self.slow]
            let keys = service.keys(ownedBy: 0, count: 4)
            async let stuck: Void? = try? service.readAll(keys, with: .getOrLoad, on: 1..<2)
            try await ClusterClock.sleep(for: Self.headStart)
            let rows = try await service.caches[0].getMany(keys + service.keys(ownedBy: 2, count: 1))
            #expect(keys.map { rows[$0]?.loadedBy } == [0, 0, 0, 0])
            _ = await stuck
        }
    }

    @Test func ownersLoadTheKeysOfAGetManyAtTheSameTime() async throws {
        try await withService(options: .reloadable().with(loadsOn: .owner)) { _, service in
            service.database.connections = [Self.slow, Self.slow, Self.slow]
            let keys = (0..<3).flatMap { service.keys(ownedBy: $0, count: 2) }
            let rows = try await service.caches[1].getMany(keys)
            #expect(keys.map { rows[$0]?.loadedBy } == [0, 0, 1, 1, 2, 2])
            #expect(service.database.takeQueries().map(\.concurrency) == Array(1...keys.count))
        }
    }

    @Test func crowdSharesALoadWhenTheStoreIsFull() async throws {
        try await withTestCluster(2) { cluster in
            let loadCount = Lock(0)
            let value = String(repeating: "x", count: 20_000)
            let keys = 0..<200
            let caches = cluster.peers.map { peer in
                peer.cache("full", key: Int.self, value: String.self, options: .reloadable().with(nearFor: .zero, memoryMax: .megabytes(2)))
                { _ in
                    loadCount.withLock { $0 += 1 }
                    try await ClusterClock.sleep(for: Self.fast.latency)
                    return value
                }
            }
            try await cluster.settle()
            for key in keys {
                async let first = caches[0].get(key)
                async let second = caches[1].get(key)
                let values = try await [first, second]
                #expect(values == [value, value])
            }
            #expect(loadCount.withLock { $0 } == keys.count)

            // Some values did not fit, and load again.
            #expect(try await caches[0].getMany(keys).count == keys.count)
            #expect(loadCount.withLock { $0 } > keys.count)
        }
    }
}

extension TwinService {
    /// Reads each key on each of the instances, all at once.
    fileprivate func readAll(_ keys: some Sequence<Int> & Sendable, with call: Call = .get, on instances: Range<Int>) async throws {
        try await withThrowingDiscardingTaskGroup { group in
            for key in keys {
                for instance in instances {
                    group.addTask { @Sendable in _ = try await read([key], with: call, on: instance) }
                }
            }
        }
    }
}
