import PeerCacheCore
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Tests the errors of calls that wait in vain for a key whose owner is healthy.
@Suite(.simulated, .timeLimit(.minutes(2))) struct ContendedKeyTests {
    private typealias Counters = Cache<Int, Int>

    private let key = 7

    private func withCounters(
        requestTimeout: Duration = .seconds(2),
        _ body: (_ owner: Counters, _ other: Counters) async throws -> Void
    ) async throws {
        try await withTestCluster(2, configure: { $0.requestTimeout = requestTimeout }) { cluster in
            let caches = cluster.peers.map { $0.cache("counters", key: Int.self, value: Int.self, options: .cacheOnly()) }
            try await cluster.settle()
            try await caches[0].set(key, 1)
            let hash = caches[0].untyped.descriptor.hash(key.keyBytes)
            let ownerIndex = cluster.peers[0].cluster.routing.isOwned(hash) ? 0 : 1
            try await body(caches[ownerIndex], caches[1 - ownerIndex])
        }
    }

    /// The queued callers never use their turns, so each keeps the key for at least 100 ms.
    @Test(arguments: [Duration.milliseconds(300), .seconds(2)])
    func updateBehindALongQueueThrowsOverloaded(requestTimeout: Duration) async throws {
        try await withCounters(requestTimeout: requestTimeout) { owner, other in
            let queue = owner.untyped.owner.updateQueue
            try await withThrowingTaskGroup(of: Void.self) { group in
                for _ in 0..<40 {
                    group.addTask { _ = await queue.acquireUpdateLock(key.keyBytes, isWanted: true) }
                }
                try await ClusterClock.sleep(for: .milliseconds(50))
                try await expectError(.overloaded) { try await other.update(key) { $0 = 2 } }
            }
            try await other.expect(key, 1)
            try await other.update(key) { $0 = 3 }
            try await owner.expect(key, 3)
        }
    }

    @Test func changeOfAKeyThatATransactionHoldsThrowsOverloaded() async throws {
        try await withCounters { owner, other in
            let queue = owner.untyped.owner.updateQueue
            let lock = KeyLock(token: KeyLock.makeToken(), isReadOnly: false, deadline: ClusterClock.monotonicNow + .seconds(60))
            let isLocked = await queue.acquire(key.keyBytes, lock)
            try #require(isLocked)

            try await expectError(.overloaded) { try await owner.update(key) { $0 = 2 } }
            try await expectError(.overloaded) { try await other.update(key) { $0 = 2 } }
            try await expectError(.overloaded) { try await owner.set(key, 2) }

            queue.release(key.keyBytes, lock.token)
            try await other.expect(key, 1)
        }
    }
}
