import PeerCacheMembership
import PeerCacheSimulation
import PeerCacheTestTraits
import PeerCacheWireSamples
import Testing

/// Replays failures that other gossip libraries have had.
@Suite(.parallel) struct KnownBugTests {
    private static let second: Int64 = 1_000_000_000
    private let seed = Seeds.chosen(1...1)[0]
    private let second = KnownBugTests.second

    private func cluster(
        _ peers: Int,
        lossPercent: UInt32 = 0,
        configuration: GossipConfiguration = GossipConfiguration()
    ) -> SimulatedCluster {
        var scenario = Scenario(peers: peers)
        scenario.quality = LinkQuality(lossPercent: lossPercent)
        scenario.configuration = configuration
        let cluster = SimulatedCluster(scenario, seed: seed)
        cluster.start()
        cluster.advance(by: 10 * second)
        return cluster
    }

    private func expectAgreement(_ cluster: SimulatedCluster, within seconds: Int64, _ what: Comment) {
        let took = cluster.advance(upTo: seconds * second, step: 100_000_000) { $0.agrees }
        #expect(took != nil, what)
        #expect(cluster.violations.isEmpty, "PEERCACHE_SEED=\(seed): \(cluster.violations)")
    }

    @Test("hashicorp/memberlist#222: an isolated peer rejoins") func isolatedPeerReturns() {
        let cluster = cluster(5)
        cluster.apply(.partition([[0]], for: 600 * second))
        cluster.advance(by: 600 * second)
        expectAgreement(cluster, within: 15, "views converge after the partition")
    }

    @Test("two members that advertise the same address both stay and keep their data") func membersWithSameAddressBothStay() throws {
        let cluster = cluster(4)
        var refuted = 0
        var conflicts = 0
        cluster.onEvent = { _, event in
            if event == .selfRefuted {
                refuted += 1
            }
            if case .addressConflict = event {
                conflicts += 1
            }
        }
        let number = try #require(cluster.start(seat: 4, advertised: SimulatedCluster.address(0)))
        cluster.advance(by: 300 * second)
        #expect(refuted == 0, "PEERCACHE_SEED=\(seed): \(cluster.falsePositives)")
        #expect(cluster.falsePositives.isEmpty, "PEERCACHE_SEED=\(seed): \(cluster.falsePositives)")
        #expect(conflicts > 0)
        #expect(cluster.viewCount(of: number) == 5)
        expectAgreement(cluster, within: 1, "one view")
    }

    /// The isolated peer and the others declare each other dead, so only the periodic dialing of dead members can reconnect them.
    @Test("a briefly isolated peer rejoins within two seconds", arguments: [3, 16]) func briefIsolationHeals(peers: Int) {
        let cluster = cluster(peers)
        for round in 0..<12 {
            cluster.apply(.refuseBoth(round % peers, for: 5 * second))
            cluster.apply(.reset(round % peers))
            cluster.advance(by: 5 * second)
            expectAgreement(cluster, within: 2, "round \(round)")
            cluster.advance(by: 32 * second)
        }
    }

    @Test("hashicorp/serf#605: a two-hour partition heals") func longPartitionHeals() {
        let cluster = cluster(4)
        cluster.apply(.partition([[0, 1]], for: 7_200 * second))
        cluster.advance(by: 7_200 * second)
        expectAgreement(cluster, within: 45, "views converge after the partition")
    }

    @Test("grafana/mimir#6187, grafana/loki#10172: reused addresses do not merge two clusters") func reusedAddressesDoNotMergeClusters() {
        let cluster = cluster(4)
        for seat in 6..<9 {
            cluster.apply(.startUnknownPeer(seat))
        }
        cluster.advance(by: 20 * second)
        cluster.apply(.crash(1))
        cluster.apply(.startUnknownPeer(1))
        cluster.apply(.crash(7))
        cluster.apply(.start(7))
        cluster.advance(by: 20 * second)
        expectAgreement(cluster, within: 60, "the clusters stay separate")
    }

    @Test("prometheus/alertmanager#2250: addresses dropped by discovery are not dialled forever") func droppedAddressesAreAbandoned() {
        let cluster = cluster(3)
        cluster.apply(.loseHost(2))
        cluster.advance(by: 4_500 * second)
        let dials = cluster.counts.dials
        cluster.advance(by: 600 * second)
        #expect(cluster.counts.dials - dials <= 4)
        expectAgreement(cluster, within: 1, "two peers")
    }

    @Test("prometheus/alertmanager#1449, #1661: failed or stale discovery at startup does not split the cluster", arguments: [0, 1, 2])
    func clusterFormsAfterDiscoveryFailsAtStart(kind: Int) {
        let states: [DiscoveryState] = [.failing, .stale, .empty]
        let cluster = SimulatedCluster(Scenario(peers: 5), seed: seed)
        cluster.apply(.discovery(nil, states[kind], for: 30 * second))
        cluster.start()
        cluster.advance(by: 30 * second)
        expectAgreement(cluster, within: 10, "views converge once discovery recovers")
    }

    @Test("cortexproject/cortex#2130, hashicorp/memberlist#157: a name can be reused at another address") func reusedNameIsAccepted() {
        let cluster = cluster(4)
        cluster.apply(.loseHost(1))
        cluster.start(seat: 8, name: "peer-1")
        cluster.advance(by: 2 * second)
        #expect(cluster.present.allSatisfy { cluster.view($0).placed.count { $0.name == "peer-1" } >= 1 })
        expectAgreement(cluster, within: 30, "the new peer replaces the old one")
    }

    @Test("caio/foca#31: restarts do not grow the member table without bound") func restartsDoNotGrowMemberTableWithoutBound() {
        var configuration = GossipConfiguration()
        configuration.departedMax = 16
        let cluster = cluster(4, configuration: configuration)
        for _ in 0..<60 {
            cluster.apply(.restart(1, after: 100_000_000))
            cluster.advance(by: 1_500_000_000)
        }
        cluster.advance(by: 60 * second)
        for number in cluster.present {
            #expect(cluster.view(number).members.count <= 4 + 16)
        }
        expectAgreement(cluster, within: 30, "four peers")
    }

    @Test("caio/foca#15, #25: members are not repeatedly declared dead after a partition") func partitionCausesNoLoopOfDeaths() {
        let cluster = cluster(6)
        for _ in 0..<3 {
            cluster.apply(.partition([[0, 1, 2]], for: 60 * second))
            cluster.advance(by: 120 * second)
        }
        let dead = cluster.counts.dead
        let suspected = cluster.counts.suspected
        cluster.advance(by: 300 * second)
        #expect(cluster.counts.dead == dead)
        #expect(cluster.counts.suspected == suspected)
        #expect(cluster.view(0).members.allSatisfy { $0.record.incarnation <= 16 })
        expectAgreement(cluster, within: 1, "six peers")
    }

    @Test("quickwit-oss/chitchat#161, #155: dead members are purged everywhere and not gossiped again") func deadMembersArePurged() {
        var configuration = GossipConfiguration()
        configuration.departedRetention = .seconds(3_600)
        let cluster = cluster(3, configuration: configuration)
        cluster.apply(.clockOffset(0, milliseconds: 4_000))
        cluster.apply(.clockOffset(1, milliseconds: -4_000))
        cluster.apply(.crash(2))
        cluster.apply(.start(3))
        cluster.advance(by: 3 * 3_600 * second)
        for number in cluster.present {
            #expect(cluster.view(number).members.count == 3)
        }
        expectAgreement(cluster, within: 30, "three peers")
    }

    @Test("hashicorp/serf#216, hashicorp/consul#16601: a one-way partition does not cause flapping") func oneWayCutDoesNotFlap() {
        let cluster = cluster(6)
        cluster.apply(.cutOneWay(from: 1, to: 4, for: 120 * second))
        cluster.advance(by: 150 * second)
        #expect(cluster.falsePositives.isEmpty)
        #expect(cluster.counts.dead == 0)
        expectAgreement(cluster, within: 15, "six peers")
    }

    @Test("istio/istio#60955, grafana/dskit#1034: a crash behind a proxy is detected within seconds") func crashBehindProxy() {
        let cluster = cluster(5)
        cluster.apply(.acceptForDead(3, for: 300 * second))
        cluster.apply(.crash(3))
        expectAgreement(cluster, within: 15, "the crash is detected")
    }

    @Test("prometheus/alertmanager#1412: member records of the maximum size are delivered") func largeRecordsArrive() {
        let cluster = cluster(8, lossPercent: 5)
        for seat in 0..<8 {
            cluster.apply(.update(seat))
        }
        cluster.advance(by: 10 * second)
        for number in cluster.present {
            #expect(cluster.view(number).members.allSatisfy { $0.record.metadata.count == 512 })
        }
        expectAgreement(cluster, within: 60, "one view")
    }

    @Test("apple/swift-distributed-actors#916: an immediate restart is detected quickly") func restartIsSeenQuickly() {
        let cluster = cluster(5)
        for seat in 0..<5 {
            cluster.apply(.restart(seat, after: 0))
            cluster.advance(by: 3 * second)
            #expect(cluster.agrees, "seat \(seat)")
        }
    }

    @Test("hashicorp/consul#887: slow peers are not declared dead") func slowPeersAreNotDeclaredDead() {
        let cluster = cluster(8)
        for seat in 0..<3 {
            cluster.apply(.slow(seat, by: 60_000_000, for: 120 * second))
        }
        cluster.advance(by: 150 * second)
        #expect(cluster.falsePositives.isEmpty)
        expectAgreement(cluster, within: 30, "eight peers")
    }

    @Test("redis/redis#13789: idle gossip traffic per peer does not grow with the cluster") func costDoesNotGrow() {
        let cost = [8, 64].map { size in
            let cluster = cluster(size)
            cluster.advance(by: 30 * second)
            let bytes = cluster.counts.messageBytes
            cluster.advance(by: 60 * second)
            return (cluster.counts.messageBytes - bytes) / Int64(size)
        }
        #expect(cost[1] <= cost[0] * 3 / 2, "\(cost)")
    }

    @Test("a cloned host generates a new identity") func clonedHostGetsNewIdentity() {
        let cluster = cluster(4)
        cluster.apply(.clone(1, to: 6))
        cluster.advance(by: 60 * second)
        #expect(cluster.counts.identityChanges >= 1)
        expectAgreement(cluster, within: 60, "five peers")
        #expect(cluster.present.count == 5)
    }

    @Test("hashicorp/consul#529, hashicorp/memberlist#282: a wrong advertised address is reported within ten seconds")
    func wrongAdvertisedAddressIsReported() {
        let cluster = cluster(3)
        #expect(cluster.counts.unreachable == 0)
        cluster.start(seat: 4, advertised: SimulatedCluster.address(50_000))
        cluster.advance(by: 10 * second)
        #expect(cluster.counts.unreachable >= 1)
    }
}
