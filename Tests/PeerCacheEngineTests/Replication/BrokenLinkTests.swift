import PeerCacheRPC
import PeerCacheCore
import PeerCacheTestTraits
import PeerCacheTesting
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheTestSupport

/// Tests clusters in which the first two peers cannot reach each other (relays.md).
@Suite(.simulated, .timeLimit(.minutes(2))) struct BrokenLinkTests {
    /// Returns whether each of the two peers sends its requests to the other through a tunnel, or `nil` if it has no connection.
    private func tunnelUse(in cluster: TestCluster) -> [Bool?] {
        let peers = cluster.peers
        return [0, 1].map { peers[$0].transport.directory.connection(to: peers[1 - $0].cluster.me)?.isTunnelled }
    }

    private func breakLink(in cluster: TestCluster) async throws {
        try cluster.peers[0].setDirectLink(to: cluster.peers[1], isBlocked: true)
        try await eventually("both sides use a tunnel", seconds: 6) { tunnelUse(in: cluster) == [true, true] }
    }

    @Test func writesUseATunnelUntilTheLinkRecovers() async throws {
        try await withTestCluster(3) { cluster in
            let caches = cluster.peers.map { $0.cache("c", key: Int.self, value: Int.self, options: .reloadable()) }
            try await cluster.settle()
            try await breakLink(in: cluster)
            for key in 0..<30 {
                try await caches[key % 2].set(key, key)
                try await caches[1 - key % 2].expect(key, key)
            }

            try cluster.peers[0].setDirectLink(to: cluster.peers[1], isBlocked: false)
            try await eventually("both sides connect directly", seconds: 4) { tunnelUse(in: cluster) == [false, false] }
        }
    }

    @Test func anotherMemberTakesOverFromARelayThatStops() async throws {
        try await withTestCluster(3) { cluster in
            let relay = cluster.peers[2]
            try await breakLink(in: cluster)
            _ = try await cluster.join()
            try await cluster.stop(relay)
            try await ClusterClock.sleep(for: Duration.milliseconds(500))
            #expect(tunnelUse(in: cluster) == [true, true])
        }
    }

    @Test func blockedLinkIsNotBypassed() async throws {
        try await withTestCluster(3) { cluster in
            try cluster.peers[0].setLink(to: cluster.peers[1], isBlocked: true)
            try await ClusterClock.sleep(for: Duration.seconds(10))
            #expect(!tunnelUse(in: cluster).contains(true))
            try cluster.peers[0].setLink(to: cluster.peers[1], isBlocked: false)
        }
    }
}
