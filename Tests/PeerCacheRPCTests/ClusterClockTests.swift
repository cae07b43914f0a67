import PeerCacheCore
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests a join by a peer whose clock is wrong. The cluster has already been running for more than a minute.
@Suite(.simulated, .timeLimit(.minutes(2))) struct ClusterClockTests {
    /// Before the peer joins, it writes to the cache and clears the cache. The stamps of those operations must not override later writes.
    @Test(arguments: [3600, -3600]) func peerWithASkewedClockJoinsAndWorks(seconds: Int64) async throws {
        let wrong = ClusterClock(wall: { ClusterClock.wallNow + .seconds(seconds) })
        let first = try CachePeer(configuration: testConfiguration(), me: .random(), clock: ClusterClock(age: .seconds(3_600)))
        let source = DelayedDiscovery()
        try await withThrowingTaskGroup(of: Void.self) { group in
            defer { group.cancelAll() }
            group.addTask { try await first.run() }
            try await eventually("the first peer listens") { first.address != nil }
            let second = try CachePeer(
                configuration: testConfiguration { $0.discovery = .custom(source) },
                me: .random(),
                clock: wrong
            )
            let id = second.id
            group.addTask { try await second.run() }
            let caches = [first, second].map {
                $0.cache("c", key: String.self, value: String.self, options: .reloadable(ttl: .seconds(600)))
            }
            try await caches[1].set("old", "alone")
            try await caches[1].removeAll()
            source.found(try #require(first.address))
            try await eventually("the peers have formed one cluster", seconds: 40) {
                [first, second].allSatisfy { $0.snapshot().memberCount == 2 && $0.readiness.isReady }
            }
            #expect((second.id == id) == (seconds < 0), "the peer needs a new ID only if its clock moves backwards")
            for number in 0..<50 {
                try await caches[number % 2].set("k\(number)", "v\(number)")
                try await caches[1 - number % 2].expect("k\(number)", "v\(number)")
            }
            let ahead = second.cluster.clock.reading().time - first.cluster.clock.reading().time
            #expect(abs(ahead.milliseconds) < 10_000)
        }
    }

    /// A discovery source that returns no addresses until the test supplies one.
    private final class DelayedDiscovery: PeerDiscovery {
        private let addresses = Lock<[String]>([])

        func found(_ address: String) {
            addresses.withLock { $0 = [address] }
        }

        func peers() async throws -> [String] {
            addresses.withLock { $0 }
        }
    }
}
