import PeerCacheCore
import PeerCacheTestTraits
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Tests that at most one group of instances serves. Every wait of ``SplitPlatform`` checks that too.
@Suite(.simulated, .timeLimit(.minutes(5))) struct OneGroupTests {
    /// Longer than any timer of the library.
    private static let longTime = Duration.seconds(100)
    private static let recoveryTimeMax = Duration.seconds(60)

    private func sessions(_ peer: CachePeer) -> Cache<Int, String> {
        SplitPlatform.sessions(peer)
    }

    private func expectOutage(of peer: CachePeer, naming missing: CachePeer) async throws {
        let address = try #require(missing.address)
        let start = ClusterClock.monotonicNow
        for key in 0..<8 {
            let read = try await expectError(.peerUnreachable) { _ = try await sessions(peer).get(key) }
            let write = try await expectError(.peerUnreachable) { try await sessions(peer).set(key, "new") }
            #expect(read?.description.contains(address) == true)
            #expect(write?.description.contains(address) == true)
            try await SplitPlatform.rows(peer).expect(key, "row \(key)")
        }
        #expect(ClusterClock.monotonicNow - start < TimeSpan(peer.cluster.requestTimeout) * 2, "the calls do not wait for their timeouts")
        #expect(peer.readiness.reasons.contains { $0.contains(address) })
    }

    @Test(arguments: [(count: 2, cutOff: 1), (3, 1), (4, 2), (6, 3)])
    func onlyOneSideOfASplitServes(_ test: (count: Int, cutOff: Int)) async throws {
        try await SplitPlatform.run { platform in
            let peers = try await platform.startCluster(of: test.count)
            try await sessions(peers[0]).set(1, "Ada")
            let minority = Array(peers.suffix(test.cutOff))
            try platform.cutOff(minority)
            try await platform.wait(for: Self.longTime)
            #expect(platform.serving.count == test.count - test.cutOff)
            try await sessions(peers[0]).remove(1)
            try await sessions(peers[0]).set(2, "Grace")
            try await expectOutage(of: minority[0], naming: peers[0])

            try platform.heal()
            try await platform.wait(atMost: .seconds(20)) { peers.allSatisfy(\.readiness.isReady) }
            for peer in peers {
                try await sessions(peer).expect(1, nil)
                try await sessions(peer).expect(2, "Grace")
            }
        }
    }

    enum Evidence: CaseIterable {
        case unlisted
        case replaced
    }

    /// The winner of the tie is still running, and learns of the change as late as it can, or not at all.
    @Test(arguments: Evidence.allCases, [SplitPlatform.Lookups.cached, .failing, .empty])
    func survivorResumesAfterTheWinnerHasYielded(evidence: Evidence, winnersLookups: SplitPlatform.Lookups) async throws {
        try await SplitPlatform.run { platform in
            let peers = try await platform.startCluster(of: 2)
            let (winner, survivor) = (peers[0], peers[1])
            try await sessions(winner).set(1, "Ada")
            try await sessions(winner).set(2, "old")
            try platform.cutOff([winner])
            platform.setLookups(of: winner, to: winnersLookups)
            try await platform.wait(for: .seconds(winnersLookups == .cached ? 60 : 5))
            switch evidence {
            case .unlisted:
                try platform.unlist(winner)
            case .replaced:
                try await platform.start(count: 1)
            }
            try await platform.wait(atMost: Self.recoveryTimeMax) { survivor.readiness.isReady }
            try await sessions(survivor).expect(1, "Ada")
            try await sessions(survivor).remove(1)
            try await sessions(survivor).set(2, "new")
            try await expectOutage(of: winner, naming: survivor)

            try platform.heal()
            platform.setLookups(of: winner, to: .current)
            try await platform.wait(atMost: Self.recoveryTimeMax) { platform.isOneReadyCluster }
            for peer in peers {
                try await sessions(peer).expect(1, nil)
                try await sessions(peer).expect(2, "new")
            }
        }
    }

    @Test func logoutOfAGroupThatHasYieldedHoldsOnceItReturns() async throws {
        try await SplitPlatform.run { platform in
            let peers = try await platform.startCluster(of: 2)
            let (winner, survivor) = (peers[0], peers[1])
            let keys = 0..<8
            for key in keys {
                try await sessions(winner).set(key, "Ada")
            }
            try platform.cutOff([winner])
            try await platform.wait(for: .seconds(20))
            for key in keys {
                try await sessions(winner).remove(key)
            }
            try platform.unlist(winner)
            try await platform.wait(atMost: Self.recoveryTimeMax) { survivor.readiness.isReady }

            try platform.heal()
            try await platform.wait(atMost: Self.recoveryTimeMax) { platform.isOneReadyCluster }
            for key in keys {
                try await sessions(survivor).expect(key, nil)
            }
        }
    }

    @Test(arguments: [SplitPlatform.Lookups.failing, .empty]) func lookupWithoutAnAnswerIsNoEvidence(
        lookups: SplitPlatform.Lookups
    )
        async throws
    {
        try await SplitPlatform.run { platform in
            let peers = try await platform.startCluster(of: 2)
            try platform.cutOff([peers[1]])
            platform.setLookups(of: peers[1], to: lookups)
            try await platform.wait(for: Self.longTime)
            #expect(platform.serving.map(\.id) == [peers[0].id])
        }
    }

    @Test func winnerOfAFixedPairServesWithoutItsPartner() async throws {
        try await SplitPlatform.run(fixedListLength: 2) { platform in
            let peers = try await platform.startCluster(of: 2)
            try platform.cutOff([peers[1]])
            try await platform.wait(for: Self.longTime)
            #expect(platform.serving.map(\.id) == [peers[0].id])
        }
    }

    /// The first peer keeps its votes, because the third was dropped earlier. The other two are most of the list, though.
    @Test func mostOfAFixedListResumesAfterTheRestHasYielded() async throws {
        try await SplitPlatform.run(fixedListLength: 3) { platform in
            let peers = try await platform.startCluster(of: 3)
            try platform.cutOff([peers[2]])
            try await platform.wait(for: .seconds(20))
            try platform.cutOff([peers[0]])
            try await platform.wait(for: .seconds(60))
            #expect(platform.serving.isEmpty)
            try platform.heal()
            try platform.cutOff([peers[0]])
            try await platform.wait(atMost: Self.longTime) { peers.dropFirst().allSatisfy(\.readiness.isReady) }
        }
    }

    @Test func completeClusterNeedsNoDiscovery() async throws {
        try await SplitPlatform.run { platform in
            let peers = try await platform.startCluster(of: 3)
            try platform.cutOff([peers[2]])
            try platform.unlist(peers[2])
            try await platform.wait(for: .seconds(45))
            for peer in peers {
                platform.setLookups(of: peer, to: .failing)
            }
            try await platform.wait(for: Self.longTime)
            #expect(platform.serving.count == 2)
        }
    }

    @Test func clusterRecoversSoonAfterAnOutageOfTheWholeNetwork() async throws {
        try await SplitPlatform.run { platform in
            let peers = try await platform.startCluster(of: 3)
            try await sessions(peers[0]).set(1, "Ada")
            for peer in peers {
                try platform.cutOff([peer])
                platform.setLookups(of: peer, to: .failing)
            }
            try await platform.wait(for: Self.longTime)
            #expect(platform.serving.isEmpty)
            try platform.heal()
            try await platform.wait(atMost: .seconds(20)) { platform.isOneReadyCluster }
            try await sessions(peers[1]).expect(1, "Ada")
        }
    }

    @Test(arguments: [false, true]) func firstDeployBehindABlockedPortDoesNotServe(isFixedList: Bool) async throws {
        try await SplitPlatform.run(fixedListLength: isFixedList ? 3 : nil) { platform in
            let peers = try await platform.start(count: 3) { peers in
                for peer in peers {
                    try platform.cutOff([peer])
                }
            }
            try await platform.wait(for: Self.longTime)
            #expect(platform.serving.isEmpty)
            try await expectOutage(of: peers[0], naming: peers[1])

            try platform.heal()
            try await platform.wait(atMost: .seconds(20)) { platform.isOneReadyCluster }
        }
    }

    @Test(arguments: [1, 2]) func newInstancesNeverWinAgainstAnEstablishedOne(count: Int) async throws {
        try await SplitPlatform.run { platform in
            let established = try await platform.startCluster(of: 1)[0]
            try await sessions(established).set(1, "Ada")
            let newcomers = try await platform.start(count: count, beforeStart: platform.cutOff)
            try await platform.wait(for: Self.longTime)
            try await sessions(established).expect(1, "Ada")
            try await expectOutage(of: newcomers[0], naming: established)
        }
    }

    @Test func mostOfAFixedListIsEnoughToStart() async throws {
        try await SplitPlatform.run(fixedListLength: 3) { platform in
            let peers = try await platform.start(count: 3) { try platform.cutOff([$0[2]]) }
            try await platform.wait(atMost: .seconds(10)) { peers.prefix(2).allSatisfy(\.readiness.isReady) }
            try await platform.wait(for: Self.longTime)
            #expect(platform.serving.count == 2)
        }
    }
}
