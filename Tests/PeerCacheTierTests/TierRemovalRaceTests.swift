import PeerCacheEngine
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheTestSupport

/// An owner can read an old value from the tier while a removal is still on its way there.
@Suite(.simulated, .timeLimit(.minutes(2))) struct TierRemovalRaceTests {
    /// One peer's connection to the shared store.
    private final class Link: TierStore {
        struct Outage: Error {}

        let store: MemoryTierStore
        /// How long a write takes, or nil if writes fail.
        let writeDelay = Lock<Duration?>(.zero)

        init(to store: MemoryTierStore) {
            self.store = store
        }

        private var base: any TierStore { store }

        func connect() async throws -> String {
            try await base.connect()
        }

        func read(_ keys: [[UInt8]]) async throws -> [[UInt8]?] {
            try await base.read(keys)
        }

        func write(_ entries: [TierEntry]) async throws -> [Bool] {
            guard let delay = writeDelay.withLock({ $0 }) else { throw Outage() }
            try await ClusterClock.sleep(for: delay)
            return try await base.write(entries)
        }
    }

    private let store = MemoryTierStore()

    private func cache(_ peer: CachePeer) -> Cache<Int, String> {
        peer.cache("c", key: Int.self, value: String.self, options: .reloadable().with(copies: 1, nearFor: .zero))
    }

    /// Runs three peers. The last argument of `body` is a key of the second peer, whose value exists only in the tier.
    private func withPeers(_ body: (TestCluster, [Link], Int) async throws -> Void) async throws {
        let keys = 0..<60
        try await withTestCluster(1, configure: { $0.tier = .store(store) }) { cluster in
            for key in keys {
                try await cache(cluster.peers[0]).set(key, "old")
            }
        }
        let links = Lock<[Link]>([])
        let configure: @Sendable (inout CachePeerConfiguration) -> Void = { configuration in
            let link = Link(to: store)
            links.withLock { $0.append(link) }
            configuration.tier = .store(link, timeout: .seconds(10))
        }
        try await withTestCluster(3, configure: configure, prepare: { _ = cache($0) }) { cluster in
            try await ClusterClock.sleep(for: .seconds(1))
            let owner = cluster.peers[1]
            let key = keys.first { owner.cluster.routing.isOwned(cache(owner).untyped.descriptor.hash($0.keyBytes)) }
            try await body(cluster, links.withLock { $0 }, try #require(key))
        }
    }

    @Test(arguments: [false, true]) func clearRemovesAValueThatWasReadFromTheTierMeanwhile(isConfirmed: Bool) async throws {
        try await withPeers { cluster, links, key in
            let caller = cache(cluster.peers[0])
            links[0].writeDelay.withLock { $0 = .milliseconds(300) }
            async let removal: Void = isConfirmed ? caller.invalidateAllConfirmed() : caller.removeAll()
            try await ClusterClock.sleep(for: .milliseconds(100))
            try await cache(cluster.peers[1]).expect(key, "old")
            try await removal
            try await cache(cluster.peers[1]).expect(key, nil)
        }
    }

    @Test func keyIsNotConfirmedIfASuccessorMayHaveReadItFromTheTier() async throws {
        try await withPeers { cluster, links, key in
            let peers = cluster.peers
            let caller = cache(peers[0])
            links[0].writeDelay.withLock { $0 = .seconds(8) }
            links[1].writeDelay.withLock { $0 = nil }
            let removal = Task { try await caller.invalidateConfirmed(key) }
            try await ClusterClock.sleep(for: .milliseconds(100))
            try await cluster.kill(peers[1])
            try await cache(peers[2]).expect(key, "old")
            try await expectError(.indeterminate) { try await removal.value }

            links[0].writeDelay.withLock { $0 = .zero }
            try await caller.invalidateConfirmed(key)
            try await cache(peers[2]).expect(key, nil)
        }
    }
}
