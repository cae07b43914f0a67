import PeerCacheEngine
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheCoordination
@testable import PeerCacheTestSupport

@Suite(.simulated, .timeLimit(.minutes(2))) struct RateLimitSettingsTests {
    /// Replaces every peer with one whose limiter has the given settings, and returns the new limiters.
    private func deploy(to cluster: TestCluster, limit: Int, per period: Duration) async throws -> [RateLimiter<String>] {
        var limiters: [RateLimiter<String>] = []
        for old in cluster.peers {
            let new = try await cluster.join()
            limiters.append(logins(new, limit: limit, per: period))
            try await cluster.stop(old)
        }
        return limiters
    }

    @Test(arguments: [(2, 0), (4, 1), (8, 5)])
    func newLimitAppliesToOpenWindows(limit: Int, remaining: Int) async throws {
        try await withTestCluster(2) { cluster in
            let old = cluster.peers.map { logins($0, per: .hours(1)) }
            #expect(await old[0].allowed("ada", of: 3) == 3)
            let new = try await deploy(to: cluster, limit: limit, per: .hours(1))
            #expect(await new[0].allowed("ada", of: 10) == remaining)
        }
    }

    @Test(arguments: [10, 120])
    func newPeriodAppliesToOpenWindows(minutes: Int) async throws {
        try await withTestCluster(2) { cluster in
            let old = cluster.peers.map { logins($0, per: .hours(1)) }
            #expect(await old[0].allowed("ada", of: 5) == 5)
            let new = try await deploy(to: cluster, limit: 5, per: .minutes(minutes))
            #expect(await new[0].take("ada").isAllowed == false)
            cluster.clock.advance(by: .minutes(minutes - 2))
            #expect(await new[1].take("ada").isAllowed == false)
            cluster.clock.advance(by: .minutes(2))
            #expect(await new[1].allowed("ada", of: 10) == 5)
        }
    }

    @Test func longerPeriodDoesNotExtendTheWindowOfAnIdleKey() async throws {
        try await withTestCluster(2) { cluster in
            let old = cluster.peers.map { logins($0, per: .hours(1)) }
            #expect(await old[0].allowed("ada", of: 5) == 5)
            let new = try await deploy(to: cluster, limit: 5, per: .hours(2))
            cluster.clock.advance(by: .minutes(61))
            #expect(await new[0].allowed("ada", of: 10) == 5)
        }
    }

    @Test(arguments: [1, 4])
    func countsSurviveADeployThatChangesMemoryMax(megabytes: Int) async throws {
        func limiter(of peer: CachePeer, megabytes: Int) -> RateLimiter<String> {
            peer.rateLimiter("logins", key: String.self, limit: 5, per: .hours(1), memoryMax: .megabytes(megabytes))
        }
        try await withTestCluster(2) { cluster in
            let old = cluster.peers.map { limiter(of: $0, megabytes: 2) }
            #expect(await old[0].allowed("ada", of: 3) == 3)
            var new: [RateLimiter<String>] = []
            for replaced in cluster.peers {
                let peer = try await cluster.join()
                new.append(limiter(of: peer, megabytes: megabytes))
                try await cluster.stop(replaced)
            }
            #expect(await new[0].allowed("ada", of: 10) == 2)
        }
    }

    @Test func eachInstanceAppliesItsOwnLimitDuringADeploy() async throws {
        try await withTestCluster(2) { cluster in
            let old = logins(cluster.peers[0], limit: 5)
            let new = logins(cluster.peers[1], limit: 8)
            #expect(await old.allowed("ada", of: 10) == 5)
            #expect(await new.allowed("ada", of: 10) == 3)
        }
    }

    @Test func oneNameWithTwoPeriodsIsRefused() async throws {
        let peer = try CachePeer(configuration: testConfiguration { $0.logger.logLevel = .critical })
        _ = logins(peer, per: .hours(1))
        _ = logins(peer, per: .minutes(1))
        try #require(peer.engine.caches.firstError != nil)
        let error = try await expectError(.invalidConfiguration) { try await peer.start() }
        #expect(error?.message.contains("its own name") == true)
    }

    @Test func oneNameWithTwoLimitsWarnsOnce() throws {
        let log = RecordedLog()
        let peer = try CachePeer.alone { $0.logger = log.logger }
        func warningCount() -> Int {
            log.lines.count { $0.hasPrefix("warning Rate limiters with the same name") }
        }
        _ = logins(peer)
        _ = logins(peer)
        #expect(warningCount() == 0)
        for _ in 0..<2 {
            #expect(logins(peer, limit: 6).limit == 6)
        }
        #expect(warningCount() == 1)
    }
}
