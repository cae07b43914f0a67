import PeerCacheCore
import PeerCacheTestTraits
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
@testable import PeerCacheTesting

@Suite(.simulated, .timeLimit(.minutes(3))) struct OwnershipTests {
    private static let entries = Dictionary(uniqueKeysWithValues: (0..<200).map { ($0, $0) })

    private static func values(_ peer: CachePeer) -> Cache<Int, Int> {
        peer.cache("values", key: Int.self, value: Int.self, options: .reloadable().with(nearFor: .zero))
    }

    /// Runs `body` with an established cluster, and then checks that no value was lost.
    private func withFilledCluster(of count: Int, _ body: @escaping @Sendable (TestCluster) async throws -> Void) async throws {
        try await withTestCluster(count) {
            $0.failureDetection = .standard
        } prepare: {
            _ = Self.values($0)
        } _: { cluster in
            try await Self.values(cluster.peers[0]).setMany(Self.entries)
            try await ClusterClock.sleep(for: .seconds(5))
            try await body(cluster)
            try await cluster.settle()
            #expect(try await Self.values(cluster.peers[0]).getMany(Array(Self.entries.keys)) == Self.entries)
        }
    }

    @Test func joinerIsUnreadyUntilItOwnsItsSlots() async throws {
        try await withFilledCluster(of: 2) { cluster in
            let joiner = try await cluster.add(1)[0].peer
            try await eventually("the peer has joined") { joiner.cluster.lifecycle.hasJoined }
            #expect(joiner.cluster.routing.myIndex == nil)
            #expect(!joiner.readiness.isReady)
            #expect(try await Self.values(joiner).get(1) == 1)
            try await cluster.settle()
            #expect(joiner.cluster.routing.myIndex != nil)
        }
    }

    @Test func onlyOwnerHandsOffToAJoinerThatHasNotCopiedYet() async throws {
        try await withFilledCluster(of: 1) { cluster in
            let joiner = try await cluster.add(1)[0].peer
            try await eventually("the peer has joined") { joiner.cluster.lifecycle.hasJoined }
            try await cluster.stop(cluster.peers[0])
        }
    }

    @Test func throttledPeerStepsBackAndReturns() async throws {
        try await withFilledCluster(of: 4) { cluster in
            let throttled = cluster.members[3]
            for _ in 0..<10 {
                await throttled.pause()
                try await ClusterClock.sleep(for: .milliseconds(900))
                throttled.resume()
                try await ClusterClock.sleep(for: .milliseconds(100))
            }
            try await cluster.settle()
            #expect(throttled.peer.cluster.routing.myIndex == nil)
            #expect(cluster.peers.map(\.statistics.hasSteppedBack) == [false, false, false, true])
            try await eventually("the peer has returned", seconds: 30) { cluster.peers[0].snapshot().memberCount == 4 }
        }
    }

    @Test func previousOwnerServesHitsUntilItsSuccessorTakesOver() async throws {
        try await withFilledCluster(of: 3) { cluster in
            let previous = cluster.peers[0]
            let successor = cluster.peers[2]
            let cache = Self.values(previous).untyped
            let ownedKeys = Self.entries.keys.sorted().map { cache.descriptor.key($0.keyBytes) }
                .filter { previous.cluster.routing.isOwned($0.hash) }

            try await cluster.pause(successor)
            await previous.transport.withholdWeight()
            try await eventually("the peer has stepped back") { previous.cluster.routing.myIndex == nil }
            let placement = previous.cluster.routing.placement
            let successorID = successor.cluster.me
            let movedKeys = ownedKeys.filter { placement.owner(of: $0.slot) == successorID }
            let key = try #require(movedKeys.first)
            try await eventually("the slot has moved") { !cache.owner.replicator.isServing(key.hash) }
            let isHitCacheable = cache.owner.readAsPreviousOwner(key)?.isCacheable
            #expect(isHitCacheable == false)

            cluster.members[2].resume()
            let successorReplicator = Self.values(successor).untyped.owner.replicator
            try await eventually("the successor serves the key") { successorReplicator.isServing(key.hash) }
            let isRefused = cache.owner.readAsPreviousOwner(key) == nil
            #expect(isRefused)
            await previous.transport.takeWeight()
        }
    }

    @Test func joinerWhoseShareExceedsItsMemoryBecomesAnOwner() async throws {
        @Sendable func pages(_ peer: CachePeer) -> Cache<Int, String> {
            peer.cache("pages", key: Int.self, value: String.self, options: .reloadable().with(copies: 1, nearFor: .zero))
        }
        let megabytes = Lock(32)
        let configure: @Sendable (inout CachePeerConfiguration) -> Void = { configuration in
            configuration.memory = .megabytes(megabytes.withLock { $0 })
            configuration.failureDetection = .standard
        }
        try await withTestCluster(1, configure: configure, prepare: { _ = pages($0) }) { cluster in
            let keys = 0..<1_500
            let page = String(repeating: "p", count: 4_000)
            for key in keys {
                try await pages(cluster.peers[0]).set(key, page)
            }
            try await ClusterClock.sleep(for: .seconds(5))

            megabytes.withLock { $0 = 2 }
            let joiner = try await cluster.join()
            #expect(joiner.cluster.routing.myIndex != nil)
            try await eventually("the takeover has ended") { joiner.snapshot().slotsUnsettled == 0 }
            let snapshot = joiner.snapshot()
            #expect(snapshot.storeBytes <= snapshot.storeBytesMax)
            #expect((snapshot.caches["pages"]?.entries ?? 0) > 0)
            let found = try await pages(cluster.peers[0]).getMany(keys)
            #expect(found.count < keys.count)
            #expect(found.values.allSatisfy { $0 == page })
        }
    }
}
