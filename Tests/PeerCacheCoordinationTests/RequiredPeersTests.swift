import PeerCacheEngine
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheAdmin
@testable import PeerCacheCoordination
@testable import PeerCacheTestSupport

@Suite(.simulated, .timeLimit(.minutes(2))) struct RequiredPeersTests {
    private func makeSessions(on peer: CachePeer) -> SessionStore {
        SessionStore(peer, options: .sessions(ttl: .seconds(3_600)))
    }

    @Test func groupThatIsTooSmallRefusesSessionsAndClaimsButKeepsThem() async throws {
        try await withRunningPeer(testConfiguration { $0.requiredPeers = 2 }) { peer in
            let sessions = makeSessions(on: peer)
            let squares = peer.cache("squares", key: Int.self, value: Int.self) { $0 * $0 }
            #expect(try await squares.get(3) == 9)
            #expect(peer.readiness.reasons.contains { $0.contains("`requiredPeers` is 2") })
            await #expect(throws: PeerCacheError.self) { try await sessions.set("id", "Ada") }
            await #expect(throws: PeerCacheError.self) { _ = try await peer.claim("report", for: .seconds(60)) }

            try await withPartner(of: peer) {
                try await sessions.set("id", "Ada")
                #expect(try await peer.claim("report", for: .seconds(60)))
            }
            #expect(!peer.readiness.isReady)
            await #expect(throws: PeerCacheError.self) { _ = try await sessions.get("id", as: String.self) }

            try await withPartner(of: peer) {
                let user = try await sessions.get("id", as: String.self)
                #expect(user == "Ada")
            }
        }
    }

    @Test func singletonRunsOnlyWhileTheGroupIsLargeEnough() async throws {
        try await withRunningPeer(testConfiguration { $0.requiredPeers = 2 }) { peer in
            let isRunning = Lock(false)
            let singleton = peer.singleton("job") { _ in
                isRunning.withLock { $0 = true }
                await ChangeSignal().wait { false }
                isRunning.withLock { $0 = false }
            }
            try await withThrowingTaskGroup(of: Void.self) { group in
                defer { group.cancelAll() }
                group.addTask { try await singleton.run() }
                try await ClusterClock.sleep(for: .seconds(5))
                let hasStartedAlone = isRunning.withLock { $0 }
                #expect(!hasStartedAlone)
                try await withPartner(of: peer) {
                    try await eventually("the work starts") { isRunning.withLock { $0 } }
                }
                try await eventually("the work stops") { isRunning.withLock { !$0 } }
            }
        }
    }

    @Test func logAndAdminPageReportTheShortage() async throws {
        let log = RecordedLog()
        let configuration = testConfiguration { configuration in
            configuration.requiredPeers = 2
            configuration.logger = log.logger
        }
        try await withRunningPeer(configuration) { peer in
            try await ClusterClock.sleep(for: .seconds(5))
            #expect(log.lines.contains { $0.hasPrefix("warning Fewer members than `requiredPeers`") })
            #expect(peer.readiness.reasons.contains { $0.contains("peer port") })
            let findings = await peer.clusterStatus().findings
            #expect(findings.contains { $0.title == "The cluster has too few members" })
            #expect(findings.allSatisfy { !$0.remedy.hasPrefix("Nothing to do") })
        }
    }

    @Test func unitTestPeerIgnoresTheSetting() async throws {
        let peer = try CachePeer.alone { $0.requiredPeers = 2 }
        #expect(try await peer.claim("report", for: .seconds(60)))
        await peer.stop()
    }

    @Test(arguments: [0, 65_536]) func countOutsideTheRangeIsRejected(count: Int) {
        let configuration = testConfiguration { $0.requiredPeers = count }
        #expect(throws: PeerCacheError.self) { _ = try CachePeer(configuration: configuration) }
    }

    /// Runs `body` while a second peer is a member, and then stops that peer gracefully.
    private func withPartner(of peer: CachePeer, _ body: () async throws -> Void) async throws {
        let address = try #require(peer.address)
        try await withRunningPeer(testConfiguration(seeds: [address]) { $0.requiredPeers = 2 }) { partner in
            _ = makeSessions(on: partner)
            try await eventually("both peers are ready") { peer.readiness.isReady && partner.readiness.isReady }
            try await body()
            await partner.stop()
        }
        try await eventually("the partner has left") { peer.membersPresent.ids.count == 1 }
    }
}
