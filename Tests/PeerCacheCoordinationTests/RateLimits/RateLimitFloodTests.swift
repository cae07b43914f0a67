import PeerCacheEngine
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheCoordination
@testable import PeerCacheTestSupport

@Suite(.simulated, .timeLimit(.minutes(2))) struct RateLimitFloodTests {
    /// A limiter whose counts have room for about 10,000 keys.
    private func smallLimiter(of peer: CachePeer) -> RateLimiter<String> {
        peer.rateLimiter("logins", key: String.self, limit: 5, per: .hours(1), memoryMax: .bytes(1 << 20))
    }

    /// Asks the owner for a key's count, as an instance that has never seen the key would.
    private func storedCount(of account: String, at peer: CachePeer) throws -> UInt64? {
        let cache = try #require(peer.engine.caches["peercache.limit.logins"])
        let hash = account.withKeyBytes { cache.descriptor.secret.hash($0) }
        let request = RateLimitRequest(limit: 5, period: .milliseconds(3_600_000), cost: 0)
        return RateLimitServer.take(request, key: cache.descriptor.key(hash.keyBytes), in: cache)?.count
    }

    @Test func blockedKeyThatKeepsTryingOutlastsAFloodOfOtherKeys() async throws {
        let peer = try CachePeer.alone()
        let limiter = smallLimiter(of: peer)
        #expect(await limiter.allowed("busy", of: 5) == 5)
        for round in 0..<80 {
            for name in 0..<500 {
                _ = await limiter.take("\(round) \(name)")
            }
            #expect(await limiter.take("busy").isAllowed == false)
        }
        let usage = try #require(peer.snapshot().caches["peercache.limit.logins"])
        #expect(usage.entries < 20_000)
        #expect(try storedCount(of: "busy", at: peer) == 5)
    }

    @Test(arguments: [3, 5])
    func callerRestoresACountThatTheOwnerHasLost(used: Int) async throws {
        try await withTestCluster(3, prepare: { _ = logins($0) }) { cluster in
            let peers = cluster.peers
            let account = try key(ownedBy: peers[2])
            #expect(await logins(peers[0]).allowed(account, of: used) == used)
            cluster.clock.advance(by: .seconds(30))
            let counts = try #require(peers[2].engine.caches["peercache.limit.logins"])
            let hash = account.withKeyBytes { counts.descriptor.secret.hash($0) }
            _ = try await counts.client.remove(counts.descriptor.key(hash.keyBytes))
            try await outlastRememberedDenials()
            #expect(await logins(peers[1]).take(account, cost: 0).remaining == 5)
            #expect(await logins(peers[0]).allowed(account, of: 10) == 5 - used)
            #expect(await logins(peers[1]).take(account).isAllowed == false)
            cluster.clock.advance(by: .seconds(31))
            #expect(await logins(peers[1]).allowed(account, of: 10) == 5)
        }
    }

    /// The request waits 300 ms in a burst, so the owner opens its window that much later than the caller has asked.
    @Test func repeatedDenialLastsUntilTheOwnersWindowHasEnded() {
        let local = LocalCounts()
        let request = RateLimitRequest(limit: 1, period: .milliseconds(1000), cost: 1)
        var ownersWindow = RateWindow()
        let answer = ownersWindow.take(request, now: WallTime(milliseconds: 10_300))
        local.record(answer, to: request, keyHash: 1, askedAt: WallTime(milliseconds: 10_000), answeredAt: WallTime(milliseconds: 10_310))

        let now = WallTime(milliseconds: 10_320)
        guard case .denied(let denial) = local.lookUp(request, keyHash: 1, now: now) else {
            Issue.record("The denial was not repeated locally.")
            return
        }
        #expect(denial.timeLeft <= request.period)
        #expect(ownersWindow.take(request, now: now + denial.timeLeft).isAllowed)
    }

    @Test func callerWhoseClockIsAheadDoesNotRestoreAnEndedWindow() {
        let local = LocalCounts()
        var request = RateLimitRequest(limit: 1, period: .milliseconds(1000), cost: 1)
        _ = local.take(request, keyHash: 1, now: WallTime(milliseconds: 10_000))
        guard case .askOwner(let lastSeen) = local.lookUp(request, keyHash: 1, now: WallTime(milliseconds: 11_200)) else {
            Issue.record("The request was denied after its window had ended.")
            return
        }
        request.lastSeen = lastSeen
        let answer = RateWindow.take(request, from: nil, now: WallTime(milliseconds: 10_700)).answer
        #expect(answer.isAllowed)
    }
}
