import PeerCacheCore
import PeerCacheTestTraits
import PeerCacheTesting
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Tests caches with `allowsSecondLoads` off. Peers 0 to 2 read, and the key's owner, peer 3, only hosts the cache.
@Suite(.simulated, .timeLimit(.minutes(3))) struct SingleLoadTests {
    private struct Refused: Error {}

    private final class Tokens: Sendable {
        private struct Calls {
            var total = 0
            var running = 0
            var mostAtOnce = 0
        }

        let cluster: TestCluster
        let key: Int
        private let otherKey: Int
        let caches: [Cache<Int, String>]
        private let calls = Lock(Calls())

        var callCount: Int { calls.withLock { $0.total } }
        var mostCallsAtOnce: Int { calls.withLock { $0.mostAtOnce } }

        init(_ cluster: TestCluster, allowsSecondLoads: Bool = false) async throws {
            self.cluster = cluster
            var options = CacheOptions.reloadable(ttl: .hours(1))
            options.loadTimeout = .seconds(4)
            options.allowsSecondLoads = allowsSecondLoads
            caches = cluster.peers.prefix(3).map { $0.cache("tokens", key: Int.self, value: String.self, options: options) }
            try await cluster.settle()

            let descriptor = caches[0].untyped.descriptor
            let routing = cluster.peers[3].cluster.routing
            let keys = (0..<1_000).filter { routing.isOwned(descriptor.hash($0.keyBytes)) }
            key = keys[0]
            otherKey = keys[10]
            // The owner learns that loads are usually fast.
            for other in keys.dropFirst().prefix(9) {
                _ = try await caches[other % 3].getOrLoad(other) { "token" }
            }
        }

        /// Reads the key on three instances, of which the first one is a little early.
        /// - Parameter failures: The number of calls that throw.
        func readEverywhere(taking duration: Duration, failures: Int = 0) async -> [String?] {
            await withTaskGroup(of: String?.self) { group in
                for (index, cache) in caches.enumerated() {
                    group.addTask {
                        try? await ClusterClock.sleep(for: .milliseconds(10 * index))
                        return try? await cache.getOrLoad(self.key) { try await self.refresh(taking: duration, failures: failures) }
                    }
                }
                return await group.reduce(into: []) { $0.append($1) }
            }
        }

        func readAnotherKeyOfTheOwner() async throws -> String? {
            try await caches[0].getOrLoad(otherKey) { "token" }
        }

        private func refresh(taking duration: Duration, failures: Int) async throws -> String {
            let number = calls.withLock { calls in
                calls.total += 1
                calls.running += 1
                calls.mostAtOnce = max(calls.mostAtOnce, calls.running)
                return calls.total
            }
            defer { calls.withLock { $0.running -= 1 } }
            try await ClusterClock.sleep(for: duration)
            guard number > failures else { throw Refused() }
            return "token"
        }
    }

    @Test(arguments: [false, true]) func slowLoadIsRepeatedOnlyIfSecondLoadsAreAllowed(allowsSecondLoads: Bool) async throws {
        try await withTestCluster(4) { cluster in
            let tokens = try await Tokens(cluster, allowsSecondLoads: allowsSecondLoads)
            #expect(await tokens.readEverywhere(taking: .seconds(3)) == ["token", "token", "token"])
            #expect((tokens.callCount > 1) == allowsSecondLoads)
        }
    }

    @Test func waitersRetryOneAfterAnother() async throws {
        try await withTestCluster(4) { cluster in
            let tokens = try await Tokens(cluster)
            let results = await tokens.readEverywhere(taking: .milliseconds(100), failures: 1)
            #expect(results == [nil, "token", "token"])
            #expect(tokens.callCount == 2)
            #expect(tokens.mostCallsAtOnce == 1)
        }
    }

    @Test func waitersThrowIfTheLoadTimesOut() async throws {
        try await withTestCluster(4) { cluster in
            let tokens = try await Tokens(cluster)
            let results = await tokens.readEverywhere(taking: .seconds(6))
            #expect(results == [nil, nil, "token"])
            #expect(tokens.callCount == 1)
        }
    }

    @Test func resultWaitsForAnOwnerThatIsSlowWhenTheLoadEnds() async throws {
        try await withTestCluster(4) { cluster in
            let tokens = try await Tokens(cluster)
            let owner = cluster.peers[3]
            async let results = tokens.readEverywhere(taking: .milliseconds(700))
            try await ClusterClock.sleep(for: .milliseconds(100))
            try await cluster.pause(owner)
            // A request of the holder shows it that the owner is slow.
            async let other = tokens.readAnotherKeyOfTheOwner()
            try await ClusterClock.sleep(for: .milliseconds(800))
            try await cluster.resume(owner)
            #expect(await results == ["token", "token", "token"])
            #expect(try await other == "token")
            #expect(tokens.callCount == 1)
        }
    }

    @Test func pendingRemovalOfAnotherTagRepeatsNothing() async throws {
        try await withTestCluster(4) { cluster in
            let tokens = try await Tokens(cluster)
            async let first = tokens.readEverywhere(taking: .seconds(1))
            try await ClusterClock.sleep(for: .milliseconds(100))
            let untyped = tokens.caches[0].untyped
            untyped.bulkRemover.queueRemoval(of: [untyped.descriptor.tagNames.hash("another user")])
            #expect(await tokens.readEverywhere(taking: .seconds(1)) == ["token", "token", "token"])
            #expect(await first == ["token", "token", "token"])
            #expect(tokens.callCount == 1)
        }
    }

    @Test(arguments: [0, 3]) func briefPauseOfTheHolderOrTheOwnerRepeatsNothing(pausedIndex: Int) async throws {
        try await withTestCluster(4) { cluster in
            let tokens = try await Tokens(cluster)
            let paused = cluster.peers[pausedIndex]
            async let results = tokens.readEverywhere(taking: .seconds(2))
            try await ClusterClock.sleep(for: .milliseconds(100))
            try await cluster.pause(paused)
            try await ClusterClock.sleep(for: .milliseconds(700))
            try await cluster.resume(paused)
            #expect(await results == ["token", "token", "token"])
            #expect(tokens.callCount == 1)
        }
    }
}
