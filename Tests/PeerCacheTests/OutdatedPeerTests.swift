import Logging
import PeerCacheTestTraits
import Testing

@testable import PeerCache
@testable import PeerCacheTestSupport

/// Tests that peers older than version 0.4.0 are refused. Version 0.3.0 announces protocol version 2.
@Suite(.simulated, .timeLimit(.minutes(2))) struct OutdatedPeerTests {
    private static let advice = "upgrade every instance one release at a time, by way of 0.4.0 and 0.5.0"
    private let log = RecordedLog()

    private func waitForRefusal() async throws {
        try await eventually("the refusal is logged") { log.lines.contains { $0.contains(Self.advice) } }
    }

    /// Neither peer may list the other, because it would assign slots to a peer that never responds.
    private func expectNoOtherMembers(at peers: [CachePeer]) {
        for peer in peers {
            let others = peer.snapshot().members.filter { $0.id != peer.id }
            #expect(others.isEmpty)
        }
    }

    @Test(arguments: [UInt16(1), 2, 3]) func peerDoesNotJoinOutdatedCluster(version: UInt16) async throws {
        try await withRunningPeer(testConfiguration { $0.maxProtocolVersion = version }) { outdated in
            let address = try #require(outdated.address)
            var configuration = testConfiguration(seeds: [address])
            configuration.logger = log.logger
            try await withRunningPeer(configuration) { current in
                try await waitForRefusal()
                try await eventually("the readiness explains the refusal") { current.readiness.reasons.joined().contains(Self.advice) }
                #expect(!current.readiness.isReady)
                expectNoOtherMembers(at: [current, outdated])
            }
        }
    }

    /// Peers of other regions connect as observers.
    @Test(arguments: [false, true]) func connectionFromOutdatedPeerIsRefused(isObserver: Bool) async throws {
        try await withRunningPeer(testConfiguration { $0.logger = log.logger }) { current in
            let address = try #require(current.address)
            var configuration = testConfiguration(seeds: [address])
            configuration.maxProtocolVersion = 2
            if isObserver {
                configuration.role = .observer
            }
            let outdated = try CachePeer(configuration: configuration)
            try await withThrowingTaskGroup(of: Void.self) { group in
                defer { group.cancelAll() }
                group.addTask { try await outdated.run() }
                try await waitForRefusal()
                try await eventually("the current peer is ready") { current.readiness.isReady }
                expectNoOtherMembers(at: [current, outdated])
            }
        }
    }

    @Test func outdatedRegionIsRefused() async throws {
        var remote = testConfiguration()
        remote.identity.region = "west"
        remote.maxProtocolVersion = 2
        try await withRunningPeer(remote) { outdated in
            let address = try #require(outdated.address)
            var configuration = testConfiguration()
            configuration.identity.region = "east"
            configuration.otherRegions = ["west": .peers([address])]
            configuration.logger = log.logger
            try await withRunningPeer(configuration) { _ in try await waitForRefusal() }
        }
    }
}
