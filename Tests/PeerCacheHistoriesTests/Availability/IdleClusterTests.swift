import PeerCache
import PeerCacheCore
import PeerCacheEngine
import PeerCacheHistories
import PeerCacheTestRuntime
import PeerCacheTestTraits
import PeerCacheTransport
import Testing

/// Tests a cluster whose application makes no calls.
@Suite(.parallel) struct IdleClusterTests {
    private func expectLittleActivity(in cluster: ServiceCluster) async throws {
        let seconds = 15
        for instance in cluster.instances {
            instance.process.activity.withLock { $0 = SimulatedProcess.Activity() }
        }
        try await ClusterClock.sleep(for: .seconds(seconds))

        let activities = cluster.instances.map { instance in instance.process.activity.withLock { $0 } }
        let peerSeconds = activities.count * seconds
        let writesPerSecond = activities.map(\.socketWrites).reduce(0, +) / peerSeconds
        let timersPerSecond = activities.map(\.eventLoopTimers).reduce(0, +) / peerSeconds
        #expect((1...26).contains(writesPerSecond))
        #expect((1...30).contains(timersPerSecond))
    }

    @Test func idlePeersSendLittleAndAlwaysAllowWrites() async throws {
        try await ServiceCluster.run { cluster in
            try await ClusterClock.sleep(for: .seconds(5))
            try await expectLittleActivity(in: cluster)

            // Asking ends a peer's idleness, so each is asked only once, just before its next renewals.
            for instance in cluster.instances {
                try await ClusterClock.sleep(for: ClusterClock.untilNextTick + .milliseconds(99))
                #expect(instance.peer.engine.replicator.lease.allowsWrites)
            }
        }
    }

    @Test func idlePeerWithABlockedPoolStepsBackAndTheClusterCalmsDownAgain() async throws {
        try await ServiceCluster.run { cluster in
            try await ClusterClock.sleep(for: .seconds(5))
            cluster.victim.process.setPool(.blocked)
            try await cluster.wait(atMost: .seconds(5)) { !cluster.victim.peer.ownsSlots }

            cluster.victim.process.setPool(.healthy)
            try await cluster.wait(atMost: .seconds(30)) { cluster.isRecovered }
            try await ClusterClock.sleep(for: .seconds(5))
            try await expectLittleActivity(in: cluster)
        }
    }
}
