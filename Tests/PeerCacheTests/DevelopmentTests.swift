import PeerCache
import PeerCacheCore
import Testing
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

@Suite(.realTime) struct DevelopmentTests {
    /// Only the cluster name is set. It is random so that other development clusters on this machine do not join.
    @Test func instancesOnOneMachineFindEachOther() async throws {
        let cluster = "development test \(UInt64.random(in: .min ... .max))"
        let peers = try (0..<3).map { _ in try CachePeer(configuration: .fromEnvironment(cluster: cluster, environment: [:])) }
        let loads = Lock(0)
        let caches = peers.map { peer in
            peer.cache("numbers", key: Int.self, value: Int.self) { key in
                loads.withLock { $0 += 1 }
                return 2 * key
            }
        }
        try await withThrowingTaskGroup(of: Void.self) { group async throws in
            for peer in peers {
                group.addTask { try await peer.run() }
            }
            do {
                try await eventually("all peers have joined") {
                    peers.allSatisfy { $0.readiness.isReady && $0.snapshot().members.count == 3 }
                }
            } catch {
                Issue.record("\(error): \(peers.map(\.readiness.reasons))")
            }
            for cache in caches {
                #expect(try await cache.get(21) == 42)
            }
            group.cancelAll()
            while let _ = await group.nextResult() {}
        }
        #expect(loads.withLock { $0 } == 1)
    }
}
