import PeerCache
import PeerCacheCore
import PeerCacheHistories
import PeerCacheTestRuntime
import PeerCacheTestTraits
import PeerCacheTransport
import Testing

/// When an instance gives up its keys, and when it gets them back.
@Suite(.parallel) struct SickOwnerTests {
    @Test func equalOverloadMovesNoKeys() async throws {
        try await ServiceCluster.run { cluster in
            let placement = cluster.victim.peer.membersPresent.digest
            for instance in cluster.instances {
                instance.process.setPool(.behind(.milliseconds(400)))
            }
            var reads: [Task<Int?, any Error>] = []
            try await cluster.repeating(for: .seconds(30)) {
                let key = cluster.makeKey()
                reads.append(cluster.instances[key % cluster.instances.count].startRead(key))
                try #require(cluster.instances.allSatisfy { $0.peer.membersPresent.digest == placement })
            }
            for instance in cluster.instances {
                instance.process.setPool(.healthy)
            }
            for read in reads {
                #expect(try await read.value == 0)
            }
            try await cluster.wait(atMost: .seconds(2)) { cluster.isRecovered }
            try await cluster.repeating(for: .seconds(1)) { try await cluster.expectFastRead() }
        }
    }

    @Test func throttledInstanceGivesUpItsKeysAndRegainsThem() async throws {
        try await ServiceCluster.run { cluster in
            let victim = cluster.victim
            async let throttling: Void = cluster.repeating(for: .seconds(12)) {
                victim.process.pause()
                try await ClusterClock.sleep(for: .milliseconds(900))
                victim.process.resume()
            }
            try await cluster.repeating(for: .seconds(12)) { try await cluster.expectFastRead() }
            try await throttling
            #expect(!victim.peer.ownsSlots)
            #expect(cluster.healthy.allSatisfy { $0.peer.ownsSlots })
            try await cluster.wait(atMost: .seconds(30)) { cluster.isRecovered }
        }
    }

    @Test func ownershipSettlesWhileAnInstanceAlternatesBetweenSickAndHealthy() async throws {
        try await ServiceCluster.run { cluster in
            var ownership = [true]
            func observe() async throws {
                try await cluster.expectFastRead()
                let ownsSlots = cluster.victim.peer.ownsSlots
                if ownsSlots != ownership.last {
                    ownership.append(ownsSlots)
                }
            }

            for _ in 0..<3 {
                cluster.victim.process.setPool(.blocked)
                try await cluster.repeating(for: .seconds(6), observe)
                cluster.victim.process.setPool(.healthy)
                try await cluster.repeating(for: .seconds(5), observe)
            }
            #expect(ownership == [true, false])
            try await cluster.wait(atMost: .seconds(90)) { cluster.isRecovered }
        }
    }

    /// A restart with a high ID closes the connections of its first syncs as duplicates.
    @Test func everyRestartLearnsOfTheEarlierCrashes() async throws {
        try await ServiceCluster.run { cluster in
            let port = cluster.victim.port
            for restart in 1...30 {
                cluster.kill(cluster.victim)
                try await ClusterClock.sleep(for: .seconds(1))
                let restarted = try await cluster.startInstance(port: port)
                try await ClusterClock.sleep(for: .milliseconds(500))
                if restart > 1 {
                    try #require(!restarted.peer.ownsSlots, "restart \(restart)")
                }
            }
        }
    }

    @Test func crashLoopDoesNotMoveOwnershipAtEveryRestart() async throws {
        try await ServiceCluster.run { cluster in
            let port = cluster.victim.port
            var becameOwner: [Bool] = []
            for _ in 0..<4 {
                cluster.kill(cluster.victim)
                try await cluster.repeating(for: .seconds(1)) { try await cluster.expectFastRead() }
                let restarted = try await cluster.startInstance(port: port)
                try await cluster.repeating(for: .seconds(2)) { try await cluster.expectFastRead() }
                becameOwner.append(restarted.peer.ownsSlots)
            }
            #expect(becameOwner.suffix(2) == [false, false])
            try await cluster.wait(atMost: .seconds(180)) { cluster.isRecovered }
        }
    }
}
