import NIOCore
import PeerCacheAdmin
import PeerCacheTestTraits
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheTestSupport
@testable import PeerCacheTesting

@Suite(.simulated, .timeLimit(.minutes(2))) struct ConditionLogTests {
    private let log = RecordedLog()

    private func hasLogged(_ start: String, about address: String) -> Bool {
        log.lines.contains { $0.hasPrefix(start) && $0.contains(address) }
    }

    private func gauge(_ name: String, of peer: CachePeer) -> Double? {
        let lines = String(buffer: MetricsPage.text(peer.statistics)).split(separator: "\n")
        let line = lines.first { $0.hasPrefix("peercache_\(name){") }
        return line?.split(separator: " ").last.flatMap { Double($0) }
    }

    @Test func deployLogsNoCondition() async throws {
        try await withTestCluster(3, configure: { $0.logger = log.logger }) { cluster in
            for old in cluster.peers {
                try await cluster.join()
                try await cluster.stop(old)
            }
            for start in ["Peer is slow", "This process", "Ownership lease", "Takeover"] {
                #expect(!log.lines.contains { $0.hasPrefix("warning \(start)") })
            }
        }
    }

    @Test func sickPeerIsReportedUntilItRecovers() async throws {
        try await withTestCluster(3, configure: { $0.logger = log.logger }) { cluster in
            let healthy = cluster.peers[0]
            let sick = cluster.peers[2]
            let address = try #require(sick.address)
            try await cluster.pause(sick)
            try await eventually("the gauge rises") { gauge("sick_peers", of: healthy) == 1 }
            try await eventually("the warning is logged") { hasLogged("warning Peer is slow or unreachable", about: address) }
            try await cluster.resume(sick)
            try await eventually("the recovery is logged") { hasLogged("notice Peer has recovered", about: address) }
            try await eventually("the gauge falls") { gauge("sick_peers", of: healthy) == 0 }
        }
    }

    @Test func sickPeerThatDiesIsNotLoggedAsRecovered() async throws {
        try await withTestCluster(3, configure: { $0.logger = log.logger }) { cluster in
            let healthy = cluster.peers[0]
            let sick = cluster.peers[2]
            let address = try #require(sick.address)
            try await cluster.pause(sick)
            try await eventually("the warning is logged") { hasLogged("warning Peer is slow or unreachable", about: address) }
            try await eventually("the death is logged", seconds: 60) { hasLogged("info peer is dead", about: address) }
            try await ClusterClock.sleep(for: .seconds(5))
            #expect(!hasLogged("notice Peer has recovered", about: address))
            #expect(gauge("sick_peers", of: healthy) == 0)
            try await cluster.resume(sick)
        }
    }

    @Test func waitingTakeoverIsReportedUntilTheMemberAnswers() async throws {
        try await WaitingTakeover.run(logger: log.logger) { takeover in
            let peer = takeover.survivors[0]
            let address = takeover.awaitedAddress
            try await eventually("the warning is logged") { hasLogged("warning Takeover is waiting", about: address) }
            try await ClusterClock.sleep(for: .seconds(5))
            #expect(gauge("takeover_waiting", of: peer) == 1)
            let conditions = peer.metrics.recent.status(peer.statistics).conditions
            #expect(conditions.first { $0.kind == .waitingTakeover }?.addresses == [address])
            #expect(!hasLogged("notice Takeover is no longer waiting", about: address))

            takeover.release()
            try await eventually("the recovery is logged") { hasLogged("notice Takeover is no longer waiting", about: address) }
            try await eventually("the gauge falls") { gauge("takeover_waiting", of: peer) == 0 }
        }
    }

    @Test func lapsedLeaseIsReportedUntilTheMajorityResponds() async throws {
        @Sendable func configure(_ configuration: inout CachePeerConfiguration) {
            configuration.logger = log.logger
            configuration.resumeDelay = .seconds(600)
        }
        try await withTestCluster(3, configure: configure) { cluster in
            let isolated = cluster.peers[0]
            let voter = try #require(cluster.peers[1].address)
            let others = Array(cluster.peers[1...])
            for other in others {
                try await cluster.pause(other)
            }
            try await eventually("the lapse is logged", seconds: 60) { hasLogged("warning This peer is not serving", about: voter) }
            #expect(gauge("lease_lapsed", of: isolated) == 1)
            let status = isolated.metrics.recent.status(isolated.statistics)
            #expect(status.conditions.contains { $0.kind == .lapsedLease })

            for member in cluster.members {
                member.resume()
            }
            try await eventually("the recovery is logged", seconds: 90) { hasLogged("notice This peer is serving again", about: voter) }
            #expect(gauge("lease_lapsed", of: isolated) == 0)
        }
    }
}
