import PeerCacheTestTraits
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Compares the loss that a leaving peer logs with what its successor lacks.
@Suite(.simulated) struct HandoffLossTests {
    /// The last batch may be in flight when the peer stops.
    private static let tolerance = 15

    /// Returns the number of all lost values, followed by the number of cache-only ones.
    private func loggedCounts(of deployed: DeployedPeer) throws -> [Int] {
        let line = try #require(deployed.log.lines.first { $0.contains("Cache peer has left without") })
        let counts = line.prefix { $0 != ":" }.split(separator: " ").compactMap { Int($0) }
        try #require(counts.count == 2, "\(line)")
        #expect(line.hasPrefix(counts[1] > 0 ? "error" : "warning"))
        return counts
    }

    @Test func timedOutHandoffLogsWhatTheSuccessorLacks() async throws {
        try await DeployedPeer.duringDeploy { old, new in
            await old.peer.stop()
            try await new.waitUntilReady()
            let lostSessions = DeployedPeer.sessionCount - new.entryCount(of: "sessions")
            let lostRows = DeployedPeer.rowCount - new.entryCount(of: "rows")
            let counts = try loggedCounts(of: old)
            let totalError = abs(counts[0] - (lostSessions + lostRows))
            let sessionError = abs(counts[1] - lostSessions)
            #expect(lostRows > Self.tolerance)
            #expect(totalError <= Self.tolerance)
            #expect(sessionError <= Self.tolerance)
        }
    }

    @Test func successorCountsTheSessionsThatAHandoffHasLost() async throws {
        try await DeployedPeer.run { old in
            let session = String(repeating: "x", count: 10_000)
            for key in 0..<400 {
                try await old.sessions.set(key, session)
            }
            try await DeployedPeer.run(joining: old) { new in
                try await ClusterClock.sleep(for: .seconds(3))
                await old.peer.stop()
                try await new.waitUntilReady()
                let lostSessions = 400 - new.entryCount(of: "sessions")
                let counted = Int(new.peer.cluster.counters.value(.valuesLost))
                #expect(lostSessions > Self.tolerance)
                #expect(abs(counted - lostSessions) <= Self.tolerance)
                #expect(old.log.lines.contains { $0.hasPrefix("error Cache peer has left without") })
            }
        }
    }

    /// The placement is empty for a moment if the last owner leaves before a joiner has its weight. The replicator adopts it first.
    @Test func leaverStaysWhileAnEmptyPlacementIsBeingPublished() async throws {
        try await DeployedPeer.duringDeploy { old, _ in
            async let stop: Void = old.peer.stop()
            try await ClusterClock.sleep(for: .seconds(2))
            let routing = old.peer.cluster.routing
            try #require(!routing.placement.isEmpty && routing.myIndex == nil)

            old.peer.engine.replicator.handle(.placement(.empty, present: routing.reachableMembers, copies: [2, 3], voters: 0))
            try await ClusterClock.sleep(for: .seconds(1))
            #expect(!old.log.lines.contains { $0.contains("Cache peer has left") })
            await stop
        }
    }

    @Test(arguments: [false, true]) func singletonLeaseIsNotALoss(hasSession: Bool) async throws {
        try await DeployedPeer.run(host: "10.0.0.1") { last in
            let leases = last.peer.cache("peercache.singletons", key: String.self, value: String.self, options: .reloadable())
            try await leases.set("job", "released")
            if hasSession {
                try await last.sessions.set(1, "user")
            }
            await last.peer.stop()
            let losses = last.log.lines.filter { $0.contains("Cache peer has left without") }
            #expect(losses.count == (hasSession ? 1 : 0))
            #expect(losses.allSatisfy { $0.contains("lost 1 unreplicated value, which cannot be reloaded") })
        }
    }

    @Test func lastPeerLogsItsSessionsAsLost() async throws {
        try await DeployedPeer.run(host: "10.0.0.1") { last in
            try await last.fillSessions()
            try await last.rows.set(1, "row")
            await last.peer.stop()
            let counts = try loggedCounts(of: last)
            #expect(counts == [DeployedPeer.sessionCount + 1, DeployedPeer.sessionCount])
        }
    }
}
