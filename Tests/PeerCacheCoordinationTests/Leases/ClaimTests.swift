import PeerCacheEngine
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheCoordination
@testable import PeerCacheTestSupport

@Suite(.simulated, .timeLimit(.minutes(2))) struct ClaimTests {
    @Test func claimExpiresOnTheManualClockAndRefusalsDoNotExtendIt() async throws {
        let clock = ManualClock()
        let peer = try CachePeer.alone(clock: clock)
        let first = try #require(try await peer.claimWithToken("report", for: .hours(24)))
        clock.advance(by: .hours(24) - .seconds(1))
        #expect(try await !peer.claim("report", for: .hours(24)))
        #expect(try await peer.claim("another report", for: .hours(24)))
        clock.advance(by: .seconds(1))
        #expect(try #require(try await peer.claimWithToken("report", for: .hours(24))) > first)
        #expect(peer.metric("claims_total", "granted") == 3)
        #expect(peer.metric("claims_total", "refused") == 1)
    }

    @Test func undecodableRecordIsCountedAndReplaced() async throws {
        let peer = try CachePeer.alone()
        let records = peer.leaseCache("peercache.claims").untyped
        let garbage = try ValueCodec<Int>.json.encode(1)
        _ = try await records.client.set(garbage, ttl: nil, under: records.descriptor.key(Array("report".utf8)))
        #expect(try await peer.claim("report", for: .hours(1)))
        #expect(records.statistics.counters.value(.decodeFailures) == 1)
    }

    @Test func invalidArgumentsThrow() async throws {
        let peer = try CachePeer.alone()
        try await expectError(.invalidConfiguration) { _ = try await peer.claim("report", for: .zero) }
        try await expectError(.keyTooLong) { _ = try await peer.claim(String(repeating: "x", count: 1025), for: .hours(1)) }
    }

    @Test func peerThatTheClusterHasRejectedNeitherClaimsNorRunsSingletons() async throws {
        try await withRunningPeer(testConfiguration()) { member in
            #expect(try await member.claim("report", for: .hours(1)))
            let address = try #require(member.address)
            let configuration = testConfiguration(seeds: [address]) { $0.security = .sharedSecret("not the secret of the others") }
            try await withRunningPeer(configuration) { rejected in
                try await expectError(.peerUnreachable) { _ = try await rejected.claim("report", for: .hours(1)) }
                let singleton = rejected.singleton("cleanup") { Issue.record("The rejected peer has started the work.") }
                await withThrowingTaskGroup(of: Void.self) { group in
                    group.addTask { try await singleton.run() }
                    try? await ClusterClock.sleep(for: .seconds(5))
                    group.cancelAll()
                }
            }
        }
    }

    /// The peers create the cache of claims on first use, so this also covers the race between those registrations.
    @Test func exactlyOneOfManyCallersWins() async throws {
        try await withTestCluster(4) { cluster in
            let winners = try await withThrowingTaskGroup(of: Int?.self) { group in
                for day in 0..<20 {
                    for peer in cluster.peers + cluster.peers {
                        group.addTask { try await peer.claim("\(day)", for: .hours(1)) ? day : nil }
                    }
                }
                return try await group.reduce(into: [Int]()) {
                    if let day = $1 {
                        $0.append(day)
                    }
                }
            }
            #expect(winners.sorted() == Array(0..<20))
        }
    }

    @Test func claimsSurviveACrashAndADeployToPeersThatHaveNotClaimedYet() async throws {
        try await withTestCluster(4) { cluster in
            for day in 0..<30 {
                #expect(try await cluster.peers[0].claim("\(day)", for: .hours(1)))
            }
            try await cluster.kill(cluster.peers[0])
            for old in cluster.peers {
                try await cluster.join()
                try await cluster.stop(old)
            }
            for day in 0..<30 {
                #expect(try await !cluster.peers[0].claim("\(day)", for: .hours(1)))
            }
        }
    }

    /// Another region sends this request after a crash or an outage. Only the first peer has registered the cache of claims.
    @Test func claimsSurviveABulkInvalidationFromAnotherRegion() async throws {
        try await withTestCluster(4) { cluster throws in
            let peer = cluster.peers[0]
            let caller = peer.cluster
            for day in 0..<30 {
                #expect(try await peer.claim("\(day)", for: .hours(1)))
            }
            for host in cluster.peers.dropFirst() {
                let message = Message(.invalidateBuckets(placement: caller.routing.digest), body: BucketSet.all.bytes)
                #expect(await caller.call(host.cluster.me, message, timeout: caller.defaultTimeout).status == .ok)
            }
            for day in 0..<30 {
                #expect(try await !peer.claim("\(day)", for: .hours(1)))
            }
        }
    }

    /// The owner stores the claim, but its only replica is paused. The retry must not mistake that record for another caller's.
    @Test func unacknowledgedClaimIsGrantedOnRetry() async throws {
        let configure = { @Sendable (configuration: inout CachePeerConfiguration) in
            configuration.failureDetection = .standard
            configuration.requestTimeout = .seconds(1)
        }
        try await withTestCluster(2, configure: configure, prepare: { _ = $0.leaseCache("peercache.claims") }) { cluster in
            let peers = cluster.peers
            let name = try #require((0..<100).map { "\($0)" }.first { peers[0].owns(Array($0.utf8), of: "peercache.claims") })
            try await cluster.pause(peers[1])
            async let isGranted = peers[0].claim(name, for: .hours(1))
            // The retry starts at the deadline, and gets 250 ms.
            try await ClusterClock.sleep(for: .milliseconds(1150))
            try await cluster.resume(peers[1])
            #expect(try await isGranted)
            #expect(peers[0].engine.caches["peercache.claims"]?.statistics.errors.value(.indeterminate) == 1)
            #expect(try await !peers[1].claim(name, for: .hours(1)))
        }
    }

    @Test func retriesOfAClaimShareOneDeadline() async throws {
        let configure = { @Sendable (configuration: inout CachePeerConfiguration) in
            configuration.failureDetection = .standard
            configuration.requestTimeout = .seconds(1)
        }
        try await withTestCluster(2, configure: configure, prepare: { _ = $0.leaseCache("peercache.claims") }) { cluster in
            let peers = cluster.peers
            let name = try #require((0..<100).map { "\($0)" }.first { peers[0].owns(Array($0.utf8), of: "peercache.claims") })
            try await cluster.pause(peers[1])
            let startedAt = ClusterClock.monotonicNow
            try await expectError(.indeterminate) { _ = try await peers[0].claim(name, for: .hours(1)) }
            let simulatedDuration = ClusterClock.monotonicNow - startedAt
            try await cluster.resume(peers[1])
            #expect(simulatedDuration < .milliseconds(1500))
        }
    }

    /// The claim is stored before the caller is cancelled. If the caller did not get it, no instance would do the work.
    @Test func claimThatIsCancelledAfterItsWriteIsGranted() async throws {
        try await withTestCluster(2, configure: { $0.failureDetection = .standard }, prepare: { _ = $0.leaseCache("peercache.claims") }) {
            cluster in
            let peers = cluster.peers
            let name = try #require((0..<100).map { "\($0)" }.first { peers[0].owns(Array($0.utf8), of: "peercache.claims") })
            try await cluster.pause(peers[1])
            let caller = Task { try await peers[0].claim(name, for: .hours(1)) }
            try await ClusterClock.sleep(for: .milliseconds(10))
            caller.cancel()
            try await cluster.resume(peers[1])
            #expect(try await caller.value)
            #expect(try await !peers[1].claim(name, for: .hours(1)))
        }
    }

    @Test func cancelledCallerEitherGetsTheClaimOrLeavesItFree() async throws {
        try await withTestCluster(3, prepare: { _ = $0.leaseCache("peercache.claims") }) { cluster in
            let peers = cluster.peers
            for day in 0..<30 {
                let caller = Task {
                    withUnsafeCurrentTask { $0?.cancel() }
                    return try await peers[0].claim("\(day)", for: .hours(1))
                }
                let wasGranted = (try? await caller.value) ?? false
                let wasFree = try await peers[1].claim("\(day)", for: .hours(1))
                #expect(wasGranted != wasFree)
            }
        }
    }

    @Test(arguments: [10, 120])
    func claimKeepsItsDurationIfADeployChangesIt(minutes: Int) async throws {
        try await withTestCluster(3) { cluster in
            #expect(try await cluster.peers[0].claim("report", for: .hours(1)))
            for old in cluster.peers {
                try await cluster.join()
                try await cluster.stop(old)
            }
            for _ in 0..<2 {
                cluster.clock.advance(by: .minutes(29))
                #expect(try await !cluster.peers[0].claim("report", for: .minutes(minutes)))
            }
            cluster.clock.advance(by: .minutes(3))
            #expect(try await cluster.peers[0].claim("report", for: .minutes(minutes)))
        }
    }

    @Test func minorityOfAPartitionCannotClaim() async throws {
        try await withTestCluster(3, configure: { $0.resumeDelay = .seconds(600) }) { cluster in
            let peers = cluster.peers
            for other in peers.dropFirst() {
                try await cluster.pause(other)
            }
            try await ClusterClock.sleep(for: .seconds(4))
            await #expect(throws: PeerCacheError.self) { try await peers[0].claim("report", for: .hours(1)) }
            #expect(peers[0].metric("claims_total", "failed") == 1)
        }
    }
}
