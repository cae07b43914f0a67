import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTestTraits
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheQuorum
@testable import PeerCacheTestSupport
@testable import PeerCacheTesting

/// Tests strict calls while voters are slow. The durations are in simulated time.
@Suite(.simulated, .timeLimit(.minutes(2))) struct SlowVoterTests {
    /// Passes the first peer's cache to `body`. Each peer's loader returns the peer's index.
    private func withVoters(_ body: (TestCluster, Cache<Int, Int>) async throws -> Void) async throws {
        try await withTestCluster(3, configure: { $0.minimumPeers = 3 }) { cluster in
            let caches = cluster.peers.enumerated().map { index, peer in
                peer.cache("c", key: Int.self, value: Int.self, options: .strict) { _ in index }
            }
            try await cluster.settle()
            try await body(cluster, caches[0])
        }
    }

    @Test func throttledOwnerIsNotAskedForALeaseBetweenItsPauses() async throws {
        try await withVoters { cluster, cache in
            let owner = cluster.peers[2].cluster
            let health = cluster.peers[0].cluster.health
            let keys = (0..<100).filter { owner.routing.isOwned(cache.untyped.descriptor.key($0.keyBytes).hash) }
            await cluster.members[2].pause()
            try await cache.expect(keys[0], 0)
            try await ClusterClock.sleep(for: .milliseconds(500))
            cluster.members[2].resume()

            try await eventually("the owner answers") { health[owner.me] == .healthy }
            try await cache.expect(keys[1], 0)
            try await eventually("the sickness has ended") { health.sickMembers.isEmpty }
            try await cache.expect(keys[2], 0)
            let whileSick = try await cache.getIfPresent(keys[1])
            let afterwards = try await cache.getIfPresent(keys[2])
            #expect(whileSick == nil)
            #expect(afterwards == 0, "only a load under the owner's lease is stored")
        }
    }

    @Test func joinerDoesNotMistakeMissingVotersForSickOnes() async throws {
        try await withTestCluster(1, configure: { $0.minimumPeers = 1 }) { cluster in
            _ = cluster.peers[0].cache("c", key: Int.self, value: Int.self, options: .strict)
            try await ClusterClock.sleep(for: .seconds(5))
            let joiner = try await cluster.add(1)[0].peer
            let cache = joiner.cache("c", key: Int.self, value: Int.self, options: .strict)
            await cache.invalidate(1)
            #expect(joiner.snapshot().invalidationsWaiting == 0)
        }
    }

    @Test func writeWaitsForASlowVoterThatItNeeds() async throws {
        try await withVoters { cluster, cache in
            await cluster.members[1].pause()
            await cluster.members[2].pause()
            async let write: Void = cache.set(1, 7)
            try await ClusterClock.sleep(for: .milliseconds(600))
            cluster.members[1].resume()
            try await write
            #expect(try await cache.getIfPresent(1) == 7)
        }
    }

    /// The pauses are long enough for a probe to open several more connections, but too short for the voter to be declared dead.
    @Test(arguments: [Duration.milliseconds(700), .milliseconds(1_100), .milliseconds(1_500)])
    func voterIsConnectedRightAfterAPause(pause: Duration) async throws {
        try await withVoters { cluster, _ in
            let voter = cluster.peers[2].cluster.me
            await cluster.members[2].pause()
            try await ClusterClock.sleep(for: pause)
            cluster.members[2].resume()
            try await ClusterClock.sleep(for: .milliseconds(60))
            for peer in cluster.peers.prefix(2) {
                #expect(peer.cluster.directory.connection(to: voter) != nil)
            }
        }
    }

    @Test func placementChangeEndsTheWaitForSlowVoters() async throws {
        try await withVoters { cluster, cache in
            let caller = cluster.peers[0].cluster
            let support = try #require(cache.untyped.strictSupport as? QuorumSupport)
            let localVoter = LocalVoter(
                cluster: caller,
                cache: cache.untyped.descriptor,
                entries: cache.untyped.entries,
                nearCache: cache.untyped.nearCache,
                votes: support.votes
            )
            let sizes = support.quorumSizes
            let call = QuorumCall(
                localVoter,
                cache.untyped.descriptor.key([1]),
                .read(QuorumRead(sizes, voters: 3, responsesMin: sizes.readFrom)),
                voters: cluster.peers.map(\.cluster.me),
                placement: caller.routing.digest,
                deadline: ClusterClock.monotonicNow + .seconds(2),
                waiting: .untilTimeout
            )
            await cluster.members[1].pause()
            await cluster.members[2].pause()
            async let outcome = call.run()
            try await ClusterClock.sleep(for: .milliseconds(600))

            let changedAt = ClusterClock.monotonicNow
            let placement = try Placement.build(members: [PlacementMember(id: caller.me)], digest: 1, ranks: 1)
            caller.table.publish(Routing(placement: placement, me: caller.me, view: caller.routing.view))
            _ = await outcome
            #expect(ClusterClock.monotonicNow - changedAt < .milliseconds(100))
        }
    }

    /// Once the minority has declared a member dead, its two peers become voters of slots that they cannot take over.
    @Test func cutOffPeerDoesNotWaitForVotersThatAbstain() async throws {
        try await withTestCluster(5, configure: { $0.resumeDelay = .seconds(60) }) { cluster in
            let caches = cluster.peers.map { $0.cache("c", key: Int.self, value: Int.self, options: .strict) }
            try await cluster.settle()
            let caller = cluster.peers[0].cluster
            for member in cluster.members.suffix(3) {
                await member.pause()
            }
            try await eventually("the minority has declared a member dead", seconds: 40) {
                caller.health.isCutOff && caller.routing.reachableMembers.count < 4
            }

            var failureCount = 0
            for key in 0..<100 {
                let start = ClusterClock.monotonicNow
                do {
                    try await caches[0].set(key, key)
                } catch {
                    failureCount += 1
                }
                _ = try? await caches[0].get(key)
                let elapsed = ClusterClock.monotonicNow - start
                try #require(elapsed < .seconds(1))
            }
            #expect(failureCount > 0)
        }
    }
}
