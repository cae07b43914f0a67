import PeerCacheCore
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheRPC
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

@Suite(.simulated, .timeLimit(.minutes(2))) struct PeerLifecycleTests {
    /// A peer that was never started throws an error, but web frameworks hide that error. Without a warning in the log, the only symptom
    /// would be that each request takes two seconds.
    @Test func usingAPeerThatWasNeverRunIsLoggedOnce() async throws {
        let log = RecordedLog()
        let peer = try CachePeer(
            configuration: testConfiguration {
                $0.requestTimeout = .milliseconds(10)
                $0.logger = log.logger
            }
        )
        let cache = peer.cache("c", key: Int.self, value: String.self) { "row \($0)" }
        for _ in 0..<3 {
            try await expectError(.notRunning) { _ = try await cache.get(1) }
        }
        #expect(log.lines.filter { $0.hasPrefix("warning") && $0.contains("never run") }.count == 1, "\(log.lines)")
    }

    /// If each operation waited for its own `requestTimeout`, the one-hour timeout below would make this test hang.
    @Test func operationsShareOneWaitDuringDiscovery() async throws {
        let peer = try CachePeer(configuration: testConfiguration())
        let changes = ChangeSignal()
        let brief = PeerLifecycle(changes: changes, startTimeout: .milliseconds(10), logger: testConfiguration().logger)
        brief.enter(.discovering(peer.transport, deadline: nil))
        try await brief.waitUntilStarted()
        guard case .discovering(_, let waitingEnds?) = brief.currentPhase else {
            Issue.record("\(brief.currentPhase)")
            return
        }
        let longTimeout = PeerLifecycle(changes: changes, startTimeout: .seconds(3600), logger: testConfiguration().logger)
        longTimeout.enter(.discovering(peer.transport, deadline: waitingEnds))
        for _ in 0..<10 {
            try await longTimeout.waitUntilStarted()
        }
    }

    @Test func cancelledPeerReleasesItsPortAndAnnouncesItsDeparture() async throws {
        try await withCluster(of: 1) { peers in
            let endpoint = Lock((port: 0, id: ""))
            try await withRunningPeer(testConfiguration(seeds: [try #require(peers[0].address)])) { peer in
                try await eventually("the second peer has joined") { peers[0].snapshot().memberCount == 2 }
                let port = try #require(peer.address?.split(separator: ":").last.flatMap { Int($0) })
                endpoint.withLock { $0 = (port, peer.id) }
            }
            let (port, id) = endpoint.withLock { $0 }
            #expect(throws: RawRequest.SyscallError.self) { try RawRequest(port: port) }
            // The status would be "dead" if the connection had closed before the peer announced its departure.
            try await eventually("the second peer has left") { peers[0].snapshot().members.first { $0.id == id }?.status == "left" }
        }
    }

    @Test func operationsResumeOnceDiscoverySucceeds() async throws {
        let peer = try CachePeer(configuration: testConfiguration { $0.requestTimeout = .seconds(60) })
        let lifecycle = peer.cluster.lifecycle
        #expect(lifecycle.start())
        #expect(!lifecycle.start(), "run() was already called")
        let operation = Task { try await lifecycle.waitUntilStarted() }
        lifecycle.enter(.discovering(peer.transport, deadline: nil))
        #expect(!lifecycle.hasJoined)
        lifecycle.setJoined(true)
        try await operation.value
        #expect(lifecycle.hasJoined)
        lifecycle.stop(peer.transport)
        #expect(lifecycle.hasJoined, "a stopping peer still serves requests")
        lifecycle.setJoined(false)
        guard case .stopping = lifecycle.currentPhase else {
            Issue.record("\(lifecycle.currentPhase)")
            return
        }
        lifecycle.enter(.stopped)
        try await expectError(.shuttingDown) { try await PeerCacheError.converting { try await lifecycle.waitUntilStarted() } }
    }
}
