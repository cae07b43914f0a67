import PeerCacheEngine
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheTestSupport

/// Tests `CachePeer.start()`, which runs a peer without a `ServiceGroup`.
@Suite(.simulated, .timeLimit(.minutes(1))) struct StartTests {
    @Test func startReturnsOnceListeningAndStopHandsOff() async throws {
        func numbers(_ peer: CachePeer) -> Cache<Int, Int> {
            peer.cache("c", key: Int.self, value: Int.self, options: .reloadable().with(copies: 1))
        }
        let first = try CachePeer(configuration: testConfiguration())
        let written = numbers(first)
        try await first.start { Issue.record($0) }
        let second = try CachePeer(configuration: testConfiguration(seeds: [try #require(first.address)]))
        let read = numbers(second)
        try await second.start()
        try await eventually("both have joined") { [first, second].allSatisfy { $0.readiness.isReady && $0.snapshot().memberCount == 2 } }
        for key in 0..<50 {
            try await written.set(key, key)
        }
        await first.stop()
        for key in 0..<50 {
            try await read.expect(key, key)
        }
        await second.stop()
        try await expectError(.shuttingDown) { _ = try await read.get(0) }
    }

    @Test func startThrowsIfThePortIsInUse() async throws {
        let configuration = testConfiguration { $0.bind.port = 7600 }
        try await withRunningPeer(configuration) { _ in
            let peer = try CachePeer(configuration: configuration)
            try await expectError(.addressUnavailable) { try await peer.start { Issue.record($0) } }
            await peer.stop()
        }
    }

    @Test func peerStartsOnlyOnce() async throws {
        for peer in [try CachePeer(configuration: testConfiguration()), try CachePeer.alone()] {
            try await peer.start()
            try await expectError(.alreadyRunning) { try await peer.start() }
            try await expectError(.alreadyRunning) { try await peer.run() }
            await peer.stop()
        }
    }

    @Test func startAfterStopDoesNothing() async throws {
        let peer = try CachePeer(configuration: testConfiguration())
        await peer.stop()
        try await peer.start()
        #expect(peer.address == nil)
    }

    @Test func cancellingTheCallerDoesNotStopThePeer() async throws {
        let peer = try CachePeer(configuration: testConfiguration())
        let cache = peer.cache("c", key: Int.self, value: Int.self, options: .reloadable())
        let starting = Task { try await peer.start() }
        starting.cancel()
        try await starting.value
        try await cache.set(1, 2)
        try await cache.expect(1, 2)
        await peer.stop()
    }

    /// Every ID that the peer generates is already in use, which it can notice only after it has started to listen.
    @Test func laterFailureIsReported() async throws {
        try await withCluster(of: 1) { peers in
            let me = peers[0].cluster.me
            let log = RecordedLog()
            let failure = Lock<PeerCacheError.Code?>(nil)
            let configuration = testConfiguration(seeds: [try #require(peers[0].address)]) { $0.logger = log.logger }
            let clone = try CachePeer(configuration: configuration, me: me, makePeerID: { me })
            try await clone.start { error in failure.withLock { $0 = (error as? PeerCacheError)?.code } }
            try await eventually("the failure is reported") { failure.withLock { $0 } == .duplicateIdentity }
            #expect(log.lines.contains { $0.hasPrefix("error Cache peer has failed") })
        }
    }
}
