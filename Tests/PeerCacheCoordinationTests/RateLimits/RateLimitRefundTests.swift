import PeerCacheEngine
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheCoordination
@testable import PeerCacheTestSupport

@Suite(.simulated, .timeLimit(.minutes(2))) struct RateLimitRefundTests {
    @Test(arguments: [false, true])
    func refundAndResetReachEveryInstance(ownerHasLimiter: Bool) async throws {
        try await withTestCluster(3) { cluster in
            let peers = cluster.peers
            let limiters = peers.prefix(ownerHasLimiter ? 3 : 2).map { logins($0) }
            try await eventually("the cache is announced") { peers[2].engine.caches["peercache.limit.logins"] != nil }
            let account = try key(ownedBy: peers[2])
            #expect(await limiters[0].allowed(account, of: 10) == 5)

            #expect(await limiters[1].refund(account, cost: 2))
            try await outlastRememberedDenials()
            #expect(await limiters[0].allowed(account, of: 10) == 2)

            let cancelledReset = Task {
                withUnsafeCurrentTask { $0?.cancel() }
                return await limiters[1].reset(account)
            }
            #expect(await cancelledReset.value)
            try await outlastRememberedDenials()
            #expect(await limiters[0].allowed(account, of: 10) == 5)
        }
    }

    @Test func refundKeepsTheWindowAndGivesNoCredit() async throws {
        let clock = ManualClock()
        let peer = try CachePeer.alone(clock: clock)
        let limiter = logins(peer)
        #expect(await limiter.allowed("ada", of: 10) == 5)
        clock.advance(by: .seconds(20))
        for cost in [Int.min, 0, 1] {
            await limiter.refund("ada", cost: cost)
        }
        #expect(await limiter.allowed("ada", of: 10) == 1)
        #expect(await limiter.take("ada").retryAfter == .seconds(40))
        await limiter.refund("ada", cost: .max)
        #expect(await limiter.allowed("ada", of: 10) == 5)
        #expect(peer.metric("rate_limit_allowed_total", "logins") == 11)
    }

    @Test func resetAppliesLocallyIfTheOwnerIsUnreachable() async throws {
        try await withTestCluster(3, configure: { $0.failureDetection = .standard }, prepare: { _ = logins($0) }) { cluster in
            let peers = cluster.peers
            let limiter = logins(peers[0])
            let account = try key(ownedBy: peers[2])
            #expect(await limiter.allowed(account, of: 10) == 5)
            try await cluster.pause(peers[2])
            #expect(await limiter.reset(account) == false)
            #expect(await limiter.allowed(account, of: 10) == 5)
        }
    }

    @Test func decisionTellsWhetherWaitingCanHelp() async throws {
        let limiter = logins(try CachePeer.alone())
        let tooLarge = await limiter.take("ada", cost: 6)
        #expect(tooLarge.costExceedsLimit)
        #expect(!tooLarge.isAllowed)
        #expect(tooLarge.retryAfter != nil)
        #expect(await limiter.take("ada", cost: 5).isAllowed)
        #expect(await limiter.take("ada", cost: 5).costExceedsLimit == false)
    }
}
