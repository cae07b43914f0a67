import PeerCacheCore
import PeerCacheMembership
import PeerCacheRPC
import PeerCacheTestTraits
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheTestSupport

/// Tests rollouts in which discovery drops the old peers before the new ones start, so that only the old peers can make contact.
@Suite(.simulated) struct SuccessorSearchTests {
    /// Lists peers by their ports on the in-memory network.
    private final class Listing: PeerDiscovery {
        let ports: Lock<[Int]>

        init(_ ports: [Int]) {
            self.ports = Lock(ports)
        }

        func peers() -> [String] {
            ports.withLock { $0.map { "127.0.0.1:\($0)" } }
        }
    }

    private static let handOverTimeout = Duration.seconds(20)

    private func run(at ports: [Int], in listing: Listing, _ body: ([DeployedPeer]) async throws -> Void) async throws {
        guard let port = ports.first else { return try await body([]) }
        func configure(_ configuration: inout CachePeerConfiguration) {
            configuration.bind.port = port
            configuration.discovery = .custom(listing)
            configuration.handOverTimeout = Self.handOverTimeout
        }
        try await DeployedPeer.run(host: "10.0.0.1", configure: configure) { first in
            try await run(at: Array(ports.dropFirst()), in: listing) { others in
                try await body([first] + others)
            }
        }
    }

    private func runCluster(at ports: [Int], in listing: Listing, _ body: ([DeployedPeer]) async throws -> Void) async throws {
        try await run(at: ports, in: listing) { peers in
            try await eventually("all are members") { peers.allSatisfy { $0.peer.snapshot().memberCount == ports.count } }
            for peer in peers {
                try await peer.waitUntilReady()
            }
            try await peers[0].fillSessions()
            try await body(peers)
        }
    }

    private func timeToStop(_ peers: [DeployedPeer]) async -> Duration {
        let start = ClusterClock.monotonicNow
        let stops = peers.map { deployed in Task { await deployed.peer.stop() } }
        for stop in stops {
            await stop.value
        }
        return (ClusterClock.monotonicNow - start).duration
    }

    @Test(arguments: [1, 2, 4], [Duration.seconds(2), .seconds(12)])
    func successorsThatOnlyTheLeaversCanFindGetTheSessions(count: Int, startTime: Duration) async throws {
        let oldPorts = Array(7600..<7600 + count)
        let newPorts = Array(7700..<7700 + count)
        let listing = Listing(oldPorts)
        try await runCluster(at: oldPorts, in: listing) { old in
            listing.ports.withLock { $0 = newPorts }
            async let stopTime = timeToStop(old)
            try await ClusterClock.sleep(for: startTime)
            try await run(at: newPorts, in: listing) { new in
                // The new peers can serve these calls before the old ones have found them.
                let newSession = DeployedPeer.sessionCount
                try await new[0].sessions.set(newSession, "user")
                try await new[0].sessions.remove(0)
                try await eventually("the old peers have left") { old.allSatisfy { $0.peer.cluster.lifecycle.isStopped } }

                try await new[0].waitUntilReady()
                try await new[0].sessions.expect(0, nil)
                for key in 1...newSession {
                    try await new[0].sessions.expect(key, "user")
                }
            }
            #expect(await stopTime < startTime + .seconds(5))
        }
    }

    @Test func successorStaysReadyAlthoughDNSListsOnlyItsPredecessor() async throws {
        try await runCluster(at: [7600], in: Listing([7600])) { old in
            // The in-memory network ignores the host, and an IP address needs no lookup.
            func configure(_ configuration: inout CachePeerConfiguration) {
                configuration.discovery = .dns("10.0.0.9", port: 7600)
            }
            try await DeployedPeer.run(configure: configure) { new in
                try await new.waitUntilReady()
                await old[0].peer.stop()
                try await ClusterClock.sleep(for: .seconds(2))
                #expect(new.peer.cluster.lifecycle.transport?.bootstrapStatus == .unlisted)
                #expect(new.peer.readiness.reasons == [])
            }
        }
    }

    @Test func waitForAListedSuccessorEndsAtHandOverTimeout() async throws {
        let listing = Listing([7600])
        try await runCluster(at: [7600], in: listing) { old in
            listing.ports.withLock { $0 = [7700] }
            let elapsed = await timeToStop(old)
            #expect(elapsed >= Self.handOverTimeout)
            #expect(elapsed < Self.handOverTimeout + .seconds(1))
        }
    }

    @Test func addressThatWasAlwaysListedDoesNotDelayTheStop() async throws {
        try await runCluster(at: [7600], in: Listing([7600, 7601])) { old in
            #expect(await timeToStop(old) < .seconds(4))
        }
    }

    @Test func clusterThatStopsTogetherWaitsForNoSuccessor() async throws {
        let listing = Listing([7600])
        try await runCluster(at: [7600], in: listing) { first in
            listing.ports.withLock { $0 = [7600, 7601] }
            try await run(at: [7601], in: listing) { second in
                try await second[0].waitUntilReady()
                async let secondTime = timeToStop(second)
                try await ClusterClock.sleep(for: .milliseconds(1))
                #expect(await timeToStop(first) < .seconds(5))
                #expect(await secondTime < .seconds(5))
            }
        }
    }
}
