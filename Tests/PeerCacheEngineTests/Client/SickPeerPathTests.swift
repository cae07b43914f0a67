import NIOCore
import PeerCacheCore
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Tests batch reads, strict caches, retries and error messages while a member is paused or this peer is cut off.
@Suite(.simulated, .timeLimit(.minutes(2))) struct SickPeerPathTests {
    private static let waitMax = TimeSpan.milliseconds(500)

    private func duration(of body: () async throws -> Void) async rethrows -> TimeSpan {
        let start = ClusterClock.monotonicNow
        try await body()
        return ClusterClock.monotonicNow - start
    }

    private func keys(of cache: Cache<Int, Int>, ownedBy peer: CachePeer) -> [Int] {
        (0..<1_000).filter { peer.cluster.routing.isOwned(cache.untyped.descriptor.key($0.keyBytes).hash) }
    }

    @Test func getManyWaitsOnceForPausedOwner() async throws {
        try await withTestCluster(3) { cluster in
            let caches = cluster.peers.map { $0.cache("c", key: Int.self, value: Int.self) { $0 } }
            try await cluster.settle()
            try await cluster.pause(cluster.peers[2])
            let elapsed = try await duration {
                let values = try await caches[0].getMany(0..<1_000)
                #expect(values.count == 1_000)
            }
            #expect(elapsed < Self.waitMax)
        }
    }

    @Test(arguments: [1, 2]) func strictCallsWithFallbackAvoidPausedVoters(pausedCount: Int) async throws {
        try await withTestCluster(3, configure: { $0.minimumPeers = 3 }) { cluster in
            let caches = cluster.peers.map { $0.cache("c", key: Int.self, value: Int.self, options: .strict) { $0 } }
            try await cluster.settle()
            for peer in cluster.peers.suffix(pausedCount) {
                try await cluster.pause(peer)
            }
            let elapsed = try await duration {
                for key in 0..<30 {
                    let value = try await caches[0].get(key)
                    #expect(value == key)
                    await caches[0].invalidate(key)
                }
            }
            // The sickness is detected once for each of two connections.
            #expect(elapsed < Self.waitMax * 2)
        }
    }

    @Test func removalsForPausedOwnerDoNotDelayOthers() async throws {
        try await withTestCluster(3) { cluster in
            let caches = cluster.peers.map { $0.cache("c", key: Int.self, value: Int.self, options: .reloadable()) }
            try await cluster.settle()
            let untyped = caches[0].untyped
            let healthyKey = try #require(keys(of: caches[0], ownedBy: cluster.peers[1]).first)
            try await cluster.pause(cluster.peers[2])
            await caches[0].invalidate(keys(of: caches[0], ownedBy: cluster.peers[2]))

            let key = untyped.descriptor.key(healthyKey.keyBytes)
            let pending = untyped.fences.pendingRemovals
            pending.enqueue(.key(OwnedKey(key, of: untyped.descriptor)))
            let elapsed = try await duration {
                try await PeerCacheTestSupport.eventually("the removal is acknowledged") { !pending.covers(key, of: untyped.descriptor) }
            }
            #expect(elapsed < Self.waitMax)
        }
    }

    @Test(arguments: [false, true]) func redisReadWaitsForSlowOwnerUnlessItCanLoad(hasLoader: Bool) async throws {
        try await withTestCluster(3) { cluster in
            let options = CacheOptions.reloadable().with(copies: 1, nearFor: .zero)
            let caches = cluster.peers.map { peer in
                guard hasLoader else { return peer.cache("c", key: Int.self, value: Int.self, options: options) }
                return peer.cache("c", key: Int.self, value: Int.self, options: options) { $0 }
            }
            try await cluster.settle()
            let owner = cluster.peers[2]
            let key = try #require(keys(of: caches[0], ownedBy: owner).first)
            try await caches[0].set(key, -1)
            let bytes = ByteCache(cluster.peers[0], "c")

            try await cluster.pause(owner)
            async let value = bytes.get(key.keyBytes, freshness: .allWrites).map { try caches[0].codec.decode($0.value) }
            try await ClusterClock.sleep(for: Self.waitMax.duration)
            try await cluster.resume(owner)
            #expect(try await value == (hasLoader ? key : -1))
        }
    }

    @Test func cutOffPeerFailsAtOnceAndSaysWhy() async throws {
        try await withTestCluster(3, configure: { $0.resumeDelay = .seconds(30) }) { cluster in
            let caches = cluster.peers.map { $0.cache("c", key: Int.self, value: Int.self, options: .cacheOnly()) }
            try await cluster.settle()
            let peer = cluster.peers[0]
            let bytes = ByteCache(peer, "c")
            try await cluster.pause(cluster.peers[1])
            try await cluster.pause(cluster.peers[2])
            try await PeerCacheTestSupport.eventually("the peer is cut off") { peer.cluster.health.isCutOff }
            #expect(peer.cluster.health.effective(.untilTimeout) == .unlessSlow())
            #expect(!peer.cluster.health.shouldAvoid(peer.cluster.me, under: .untilTimeout))

            let deadline = ClusterClock.monotonicNow + .seconds(2)
            let calls: [() async throws -> Void] = [
                { try await caches[0].setMany([1: 1, 2: 2, 3: 3]) },
                { try await bytes.change([1]) { _ in (.remove, ()) } },
                { _ = try await LockedKeys.retrying { try await bytes.lock([[1]], .write, valueBytesMax: nil, until: deadline) } },
            ]
            for call in calls {
                let start = ClusterClock.monotonicNow
                let error = await #expect(throws: PeerCacheError.self) { try await call() }
                #expect(ClusterClock.monotonicNow - start < Self.waitMax)
                #expect(error?.message.contains("The cache is not serving") == true)
                #expect(error?.message.contains("lock") == false)
            }
        }
    }

    @Test func loadTimeoutBlamesThePoolOnlyIfItWasBehind() throws {
        let cache = try CachePeer.alone().cache("c", key: Int.self, value: Int.self, options: .reloadable()).untyped.descriptor
        #expect(cache.loadTimeoutError(for: [1], poolDelay: .seconds(9)).message.contains("thread pool"))
        #expect(!cache.loadTimeoutError(for: [1], poolDelay: .zero).message.contains("thread pool"))
    }

    @Test func observerWaitsOnceForPausedOwner() async throws {
        try await withTestCluster(3, configure: { $0 = testConfiguration() }) { cluster in
            let caches = cluster.peers.map { $0.cache("c", key: Int.self, value: Int.self) { $0 } }
            let configuration = testConfiguration(seeds: cluster.peers.compactMap(\.address)) { $0.role = .observer }
            let observer = try CachePeer(configuration: configuration)
            let run = Task { try await observer.run() }
            defer { run.cancel() }
            let cache = observer.cache("c", key: Int.self, value: Int.self) { $0 }
            try await PeerCacheTestSupport.eventually("the observer is ready") { observer.readiness.isReady }
            try await cluster.settle()
            let owner = cluster.peers[2]
            let ownedKeys = keys(of: caches[0], ownedBy: owner)
            try await cache.expect(ownedKeys[0], ownedKeys[0])

            try await cluster.pause(owner)
            let elapsed = try await duration {
                for key in ownedKeys[1...10] {
                    try await cache.expect(key, key)
                }
            }
            #expect(elapsed < Self.waitMax)
        }
    }

    /// An observer is not a member, so only its connection shows that it is sick.
    @Test func leaseOfPausedObserverIsPassedOn() async throws {
        try await withTestCluster(1, configure: { $0 = testConfiguration() }) { cluster in
            // No load has finished yet, so the owner would grant a second lease only after half of this timeout.
            let options = CacheOptions.reloadable().with(loadTimeout: .seconds(60))
            let ownerCache = cluster.peers[0].cache("c", key: Int.self, value: String.self, options: options)
            let configuration = testConfiguration(seeds: cluster.peers.compactMap(\.address)) { $0.role = .observer }
            let observer = try CachePeer(configuration: configuration)
            let run = Task { try await observer.run() }
            defer { run.cancel() }
            let observerCache = observer.cache("c", key: Int.self, value: String.self, options: options)
            try await PeerCacheTestSupport.eventually("the observer is ready") { observer.readiness.isReady }
            try await cluster.settle()

            let isLoading = Lock(false)
            let holder = Task {
                try await observerCache.getOrLoad(1) { () async throws -> String? in
                    isLoading.withLock { $0 = true }
                    try await ClusterClock.sleep(for: .seconds(50))
                    return "observer"
                }
            }
            defer { holder.cancel() }
            try await PeerCacheTestSupport.eventually("the observer is loading") { isLoading.withLock { $0 } }
            let start = ClusterClock.monotonicNow
            async let read = ownerCache.getOrLoad(1) { () -> String? in "owner" }
            let healthyTime = TimeSpan.seconds(1)
            try await ClusterClock.sleep(for: healthyTime.duration)
            #expect(ownerCache.peek(1) == nil, "a healthy observer keeps its lease")

            let loop = try #require(observer.eventLoopGroup as? any SimulatedEventLoop)
            loop.setPaused(true)
            defer { loop.setPaused(false) }
            let value = try await read
            let elapsed = ClusterClock.monotonicNow - start
            #expect(value == "owner")
            #expect(elapsed < healthyTime + Self.waitMax)
        }
    }
}
