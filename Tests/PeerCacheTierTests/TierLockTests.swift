import NIOCore
import PeerCacheCore
import PeerCacheTestTraits
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Tests how the Redis port's key locks read the keys that only the tier may have. All durations are virtual.
@Suite(.simulated, .timeLimit(.minutes(2))) struct TierLockTests: TierFixture {
    let store = BreakableStore()
    let source = CountingSource()

    private static let latency = TimeSpan.milliseconds(20)

    /// The larger values do not fit into one reply.
    @Test(arguments: [1, 6_000]) func lockReadsMissingKeysFromTheTierConcurrently(valueBytes: Int) async throws {
        let numbers = 0..<150
        let keys = numbers.map(\.keyBytes)
        let values: [ByteBuffer?] = numbers.map { $0.isMultiple(of: 3) ? ByteBuffer(repeating: UInt8($0), count: valueBytes) : nil }
        try await withPeers(1, hasLoader: false) { peers, _ in
            for case (let key, let value?) in zip(keys, values) {
                try await ByteCache(peers[0], "c").set(key, value, ttl: nil)
            }
            try await waitUntilFlushed(peers)
        }
        try await withPeers(2, hasLoader: false) { peers, _ in
            let cache = ByteCache(peers[0], "c")
            store.setLatency(Self.latency.duration)
            let start = ClusterClock.monotonicNow
            let deadline = start + .seconds(10)
            let locks = try await LockedKeys.retrying { try await cache.lock(keys, .write, valueBytesMax: .max, until: deadline) }
            let elapsed = ClusterClock.monotonicNow - start
            let locked = try #require(locks)
            defer { locked.release() }

            #expect(elapsed < Self.latency * 15)
            let found = keys.map { locked.entries[$0]?.cached?.value }
            #expect(found == values)
            let lockedKeys = peers.flatMap { ByteCache($0, "c").cache.owner.updateQueue.locks.map(\.key) }
            #expect(Set(lockedKeys) == Set(keys))
        }
    }
}
