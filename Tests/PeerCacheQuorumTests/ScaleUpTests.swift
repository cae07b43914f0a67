import PeerCacheCore
import PeerCacheTestRuntime
import PeerCacheTestTraits
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTesting

/// Tests strict calls while peers join. The durations are in simulated time.
@Suite(.simulated, .timeLimit(.minutes(5))) struct ScaleUpTests {
    /// With this delay, a joiner needs longer than `requestTimeout` to fetch all of its slots.
    private static let latency = Duration.milliseconds(15)

    private static func balances(_ peer: CachePeer) -> Cache<Int, Int> {
        peer.cache("balances", key: Int.self, value: Int.self, options: .strict)
    }

    /// Returns keys of the slots that a voter would reach last.
    private func lateKeys(of cache: Cache<Int, Int>) -> [Int] {
        let firstLateSlot = Slot.count - Slot.count / 16
        return (0..<500).filter { key in
            Slot(hash: cache.untyped.descriptor.hash(key.keyBytes)).index >= firstLateSlot
        }
    }

    private static func writeAndRead(_ key: Int, in cache: Cache<Int, Int>, until isDone: @Sendable () -> Bool) async throws {
        var value = 0
        while !isDone() {
            value += 1
            try await cache.set(key, value)
            try await ClusterClock.sleep(for: .milliseconds(300))
            let read = try await cache.get(key)
            #expect(read == value)
        }
    }

    /// If both joiners are voters of a key, it has no quorum until one of them has fetched its slot.
    @Test func noCallFailsWhileTwoPeersJoin() async throws {
        let runtime = try #require(CurrentRuntime.simulated as? TestRuntime)
        try await withTestCluster(3, configure: { $0.minimumPeers = 2 }, prepare: { _ = Self.balances($0) }) { cluster in
            let cache = Self.balances(cluster.peers[0])
            runtime.setNetworkLatency(Self.latency)
            // Joiners copy their slots first only from established owners.
            try await ClusterClock.sleep(for: .seconds(3))

            let hasSettled = Lock(false)
            let isDone: @Sendable () -> Bool = { hasSettled.withLock { $0 } }
            try await withThrowingTaskGroup(of: Void.self) { group in
                for key in lateKeys(of: cache) {
                    group.addTask {
                        try await Self.writeAndRead(key, in: cache, until: isDone)
                    }
                }
                _ = try await cluster.add(2)
                try await cluster.settle()
                hasSettled.withLock { $0 = true }
                try await group.waitForAll()
            }
        }
    }
}
