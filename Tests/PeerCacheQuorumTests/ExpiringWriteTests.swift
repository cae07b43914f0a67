import NIOCore
import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheQuorum

/// Tests strict writes whose value expires before the voters have stored it.
@Suite(.simulated, .timeLimit(.minutes(2))) struct ExpiringWriteTests {
    /// A joiner whose clock is ahead moves the voters' clocks forwards, and makes a write retry with its first stamp.
    @Test func valueThatExpiresDuringItsWriteRemovesThePreviousValue() async throws {
        try await withTestCluster(3, configure: { $0.minimumPeers = 3 }) { cluster in
            let caches = cluster.peers.map { $0.cache("c", key: Int.self, value: String.self, options: .strict) }
            try await cluster.settle()
            let key = 1
            try await caches[0].set(key, "old")

            let caller = cluster.peers[0].cluster
            let firstStamp = caller.makeStamp(above: .zero)
            let joinerClock = ClockReading(at: firstStamp.time + TimeSpan.seconds(2))
            for voter in cluster.peers.suffix(2) {
                #expect(voter.cluster.clock.merge(joinerClock))
            }

            let cache = caches[0].untyped
            let support = try #require(cache.strictSupport as? QuorumSupport)
            let write = QuorumWrite(support.quorumSizes, voters: 3, stamp: firstStamp)
            let retry = QuorumCall(
                LocalVoter(of: cache, votes: support.votes),
                cache.descriptor.key(key.keyBytes),
                .write(write, .value(ByteBuffer(string: "new"), ttl: .milliseconds(300), isFill: false)),
                voters: cluster.peers.map(\.cluster.me),
                placement: caller.routing.digest,
                deadline: ClusterClock.monotonicNow + .seconds(2),
                waiting: .untilTimeout
            )
            let outcome = await retry.run()
            guard case .stored = outcome else {
                Issue.record("The write ended with \(outcome).")
                return
            }
            for reader in caches {
                let value = try await reader.get(key)
                #expect(value == nil)
            }
        }
    }
}
