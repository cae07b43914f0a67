import PeerCacheCore
import PeerCacheTesting
import PeerCacheTransport
import PeerCacheWireSamples
import Testing

@testable import PeerCache
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests two caches that list each other in `dependsOn`.
@Suite(.simulated, .timeLimit(.minutes(3))) struct DependencyCycleTests {
    private struct Named: NamedCache {
        let name: String
    }

    /// Link 0 is the row, and each further link copies the one before it. The links alternate between the two caches.
    private struct Chain: Sendable {
        static let links = 0..<6
        let caches: [Cache<Int, Int>]
        let outside: Cache<Int, Int>
        let row: @Sendable () -> Int
        let afterBuild: @Sendable () async throws -> Void

        init(_ peer: CachePeer, row: @escaping @Sendable () -> Int, afterBuild: @escaping @Sendable () async throws -> Void = {}) {
            func cache(_ name: String, dependsOn input: String) -> Cache<Int, Int> {
                peer.cache(
                    name,
                    key: Int.self,
                    value: Int.self,
                    options: .reloadable().with(nearFor: .zero, dependsOn: [Named(name: input)])
                )
            }
            caches = [cache("a", dependsOn: "b"), cache("b", dependsOn: "a")]
            outside = cache("outside", dependsOn: "b")
            self.row = row
            self.afterBuild = afterBuild
        }

        func read(_ link: Int) async throws -> Int? {
            try await caches[link % 2].getOrLoad(link) {
                let value = link == 0 ? row() : try await read(link - 1)
                try await afterBuild()
                return value
            }
        }

        /// Reads a copy of the last link from a cache that is not on the cycle.
        func readOutside() async throws -> Int? {
            try await outside.getOrLoad(0) { try await read(Self.links.count - 1) }
        }
    }

    @Test(arguments: 1...3) func invalidationReachesEveryLink(peers: Int) async throws {
        let row = Lock(1)
        let builds = Lock(0)
        try await withTestCluster(peers) { cluster in
            let chains = cluster.peers.map { Chain($0, row: { row.withLock { $0 } }, afterBuild: { builds.withLock { $0 += 1 } }) }
            try await cluster.settle()
            #expect(try await chains[0].readOutside() == 1)

            row.withLock { $0 = 2 }
            await chains[peers - 1].caches[0].invalidate(0)
            for link in Chain.links {
                #expect(try await chains[0].read(link) == 2, "link \(link)")
            }

            try await ClusterClock.sleep(for: .seconds(10))
            #expect(try await chains[0].readOutside() == 2)
            let before = builds.withLock { $0 }
            for link in Chain.links {
                #expect(try await chains[0].read(link) == 2, "link \(link)")
            }
            #expect(builds.withLock { $0 } == before)
        }
    }

    @Test(arguments: Seeds.sweep(1...5)) func noLinkIsRebuiltFromOneThatIsAboutToBeRemoved(seed: UInt64) async throws {
        let random = Lock(SeededRandom(seed: seed))
        let row = Lock(0)
        let confirmed = Lock(0)
        @Sendable func pick(_ count: Int) -> Int {
            random.withLock { Int.random(in: 0..<count, using: &$0) }
        }
        @Sendable func pause() async throws {
            for _ in 0..<pick(20) {
                await Task.yield()
            }
        }
        @Sendable func readRandomLinks(of chain: Chain) async throws {
            for _ in 0..<8 {
                let oldest = confirmed.withLock { $0 }
                let found = pick(4) == 0 ? try await chain.readOutside() : try await chain.read(pick(Chain.links.count))
                #expect((found ?? -1) >= oldest, "replay: PEERCACHE_SEED=\(seed)")
                try await pause()
            }
        }
        try await withTestCluster(3) { cluster in
            let chains = cluster.peers.map { Chain($0, row: { row.withLock { $0 } }, afterBuild: pause) }
            try await cluster.settle()
            for version in 1...5 {
                #expect(try await chains[0].readOutside() == version - 1, "replay: PEERCACHE_SEED=\(seed)")
                try await withThrowingTaskGroup(of: Void.self) { group in
                    for chain in chains + chains {
                        group.addTask { @Sendable in try await readRandomLinks(of: chain) }
                    }
                    row.withLock { $0 = version }
                    try await chains[pick(3)].caches[0].invalidateConfirmed(0)
                    confirmed.withLock { $0 = version }
                    try await group.waitForAll()
                }
                try await ClusterClock.sleep(for: .seconds(6))
            }
        }
    }

    @Test func retriedRemovalEnds() async throws {
        let row = Lock(1)
        try await withTestCluster(3) { cluster in
            let chains = cluster.peers.map { Chain($0, row: { row.withLock { $0 } }) }
            try await cluster.settle()
            #expect(try await chains[0].readOutside() == 1)

            let paused = cluster.peers[2]
            try await cluster.pause(paused)
            row.withLock { $0 = 2 }
            await chains[0].caches[0].invalidate(0)
            try await cluster.resume(paused)
            try await eventually("no removal is pending") { cluster.peers.allSatisfy { $0.snapshot().invalidationsWaiting == 0 } }
            for chain in chains {
                #expect(try await chain.readOutside() == 2)
            }
        }
    }
}
