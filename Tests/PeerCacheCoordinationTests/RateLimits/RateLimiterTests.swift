import PeerCacheEngine
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheCoordination
@testable import PeerCacheTestSupport

/// Makes requests from ten concurrent callers on each limiter, and returns how many were allowed.
private func compete(_ limiters: [RateLimiter<String>], for key: String, each count: Int) async -> Int {
    await withTaskGroup(of: Int.self) { group in
        for limiter in limiters {
            for _ in 0..<10 {
                group.addTask { await limiter.allowed(key, of: count) }
            }
        }
        return await group.reduce(0, +)
    }
}

@Suite(.simulated, .timeLimit(.minutes(2))) struct RateLimiterTests {
    @Test func windowFollowsTheManualClock() async throws {
        let clock = ManualClock()
        let limiter = logins(try CachePeer.alone(clock: clock))
        #expect(await limiter.take("ada") == RateLimitDecision(isAllowed: true, remaining: 4, resetAfter: .seconds(60), isLocal: false))
        clock.advance(by: .seconds(20))
        #expect(await limiter.allowed("ada", of: 10) == 4)
        #expect(await limiter.take("ada").retryAfter == .seconds(40))
        #expect(await limiter.take("bob").retryAfter == nil)
        clock.advance(by: .milliseconds(39_999))
        #expect(await limiter.take("ada").retryAfterSeconds == 1)
        clock.advance(by: .milliseconds(1))
        #expect(await limiter.allowed("ada", of: 10) == 5)
    }

    @Test func deniedCostIsNotCounted() async throws {
        let limiter = logins(try CachePeer.alone(clock: ManualClock()))
        #expect(await limiter.take("ada", cost: 3).remaining == 2)
        for cost in [3, 6, .max] {
            #expect(await limiter.take("ada", cost: cost).retryAfter == .seconds(60))
        }
        for cost in [0, -1, .min] {
            #expect(await limiter.take("ada", cost: cost).remaining == 2)
        }
        #expect(await limiter.take("ada", cost: 2).isAllowed)
    }

    @Test func keysOfAnyLengthAreCountedSeparately() async throws {
        let limiter = logins(try CachePeer.alone())
        let long = String(repeating: "x", count: 100_000)
        for key in ["", long + "a", long + "b"] {
            #expect(await limiter.take(key).isLocal == false)
            #expect(await limiter.allowed(key, of: 10) == 4)
        }
    }

    @Test(arguments: [("", 1, Duration.seconds(1), "name"), ("a", -1, .seconds(1), "limit"), ("a", 1, .zero, "period")])
    func invalidArgumentsMakeRunThrow(name: String, limit: Int, period: Duration, culprit: String) async throws {
        let peer = try CachePeer(configuration: testConfiguration { $0.logger.logLevel = .critical })
        let limiter = peer.rateLimiter(name, key: Int.self, limit: limit, per: period)
        let error = try await expectError(.invalidConfiguration) { try await peer.run() }
        #expect(error?.message.contains("the \(culprit)") == true)
        #expect(await limiter.take(1).isAllowed == (limit > 0))
    }

    @Test func competingPeersGetExactlyTheLimitInEachWindow() async throws {
        try await withTestCluster(4, prepare: { _ = logins($0) }) { cluster in
            let limiters = cluster.peers.map { logins($0, limit: 100) }
            #expect(await compete(limiters, for: "ada", each: 10) == 100)
            cluster.clock.advance(by: .minutes(1))
            #expect(await compete(limiters, for: "ada", each: 10) == 100)
            #expect(cluster.peers.compactMap { $0.metric("rate_limit_allowed_total", "logins") }.reduce(0, +) == 200)
            #expect(cluster.peers.compactMap { $0.metric("rate_limit_denied_total", "logins") }.reduce(0, +) == 600)
        }
    }

    @Test(.realTime) func competingThreadsGetExactlyTheLimit() async throws {
        try await withTestCluster(3, configure: { $0.requestTimeout = .seconds(30) }, prepare: { _ = logins($0) }) { cluster in
            let limiters = cluster.peers.map { $0.rateLimiter("logins", key: String.self, limit: 2000, per: .hours(1)) }
            #expect(await compete(limiters, for: "ada", each: 100) == 2000)
        }
    }

    @Test func takeSendsOneRequestAndAFloodSendsNoMore() async throws {
        try await withTestCluster(2, prepare: { _ = logins($0) }) { cluster in
            let caller = cluster.peers[0]
            let key = try key(ownedBy: cluster.peers[1])
            let before = caller.snapshot().peerRequests
            #expect(await logins(caller).allowed(key, of: 5000) == 5)
            #expect(caller.snapshot().peerRequests - before == 5)
        }
    }

    @Test func countsSurviveARollingDeploy() async throws {
        try await withTestCluster(3, prepare: { _ = logins($0) }) { cluster in
            for client in 0..<30 {
                #expect(await logins(cluster.peers[0]).allowed("\(client)", of: 3) == 3)
            }
            for old in cluster.peers {
                try await cluster.join()
                try await cluster.stop(old)
            }
            for client in 0..<30 {
                #expect(await logins(cluster.peers[0]).allowed("\(client)", of: 10) == 2)
            }
        }
    }

    @Test func noRequestIsLostWhileOwnersChange() async throws {
        try await withTestCluster(3, prepare: { _ = logins($0) }) { cluster in
            let limiter = logins(cluster.peers[0], limit: 1_000_000)
            let load = Task {
                var rounds = 0
                while (try? await ClusterClock.sleep(for: .milliseconds(1))) != nil {
                    await Task {
                        for client in 0..<10 {
                            _ = await limiter.take("\(client)")
                        }
                    }.value
                    rounds += 1
                }
                return rounds
            }
            for old in cluster.peers.dropFirst() {
                try await cluster.join()
                try await cluster.stop(old)
            }
            load.cancel()
            let rounds = await load.value
            #expect(rounds > 0)
            for client in 0..<10 {
                #expect(await limiter.take("\(client)", cost: 0).remaining == 1_000_000 - rounds)
            }
        }
    }

    @Test func replicaContinuesTheCountAfterACrash() async throws {
        try await withTestCluster(3, prepare: { _ = logins($0) }) { cluster in
            let peers = cluster.peers
            let key = try key(ownedBy: peers[2])
            #expect(await logins(peers[0]).allowed(key, of: 3) == 3)
            try await ClusterClock.sleep(for: .milliseconds(10))
            try await cluster.kill(peers[2])
            #expect(await logins(peers[1]).allowed(key, of: 10) == 2)
        }
    }

    @Test func countsLocallyWithoutWaitingWhileTheOwnerIsPaused() async throws {
        try await withTestCluster(3, configure: { $0.failureDetection = .standard }, prepare: { _ = logins($0) }) { cluster in
            let peers = cluster.peers
            let limiter = logins(peers[0])
            let key = try key(ownedBy: peers[2])
            #expect(await limiter.allowed(key, of: 2) == 2)
            try await cluster.pause(peers[2])
            let first = await limiter.take(key)
            let start = ClusterClock.monotonicNow
            #expect(first.isLocal)
            #expect(first.remaining == 2)
            #expect(await limiter.allowed(key, of: 10) == 2)
            #expect(elapsed(since: start) == .zero)
            #expect(peers[0].metric("rate_limit_local_total", "logins") == 3)
            try await cluster.resume(peers[2])
            cluster.clock.advance(by: .minutes(1))
            try await eventually("the owner counts again") { await !limiter.take(key, cost: 0).isLocal }
        }
    }

    /// A peer without the plug-in answers `unsupported`.
    @Test(arguments: [false, true])
    func limitIsExactIfTheOwnerHasNotCreatedTheLimiter(hasOtherLimiter: Bool) async throws {
        try await withTestCluster(3) { cluster in
            let peers = cluster.peers
            let limiters = peers.prefix(2).map { logins($0, limit: 30) }
            if hasOtherLimiter {
                _ = peers[2].rateLimiter("other", key: Int.self, limit: 1, per: .seconds(1))
            }
            try await eventually("the cache is announced") { peers[2].engine.caches["peercache.limit.logins"] != nil }
            #expect(await compete(limiters, for: try key(ownedBy: peers[2]), each: 5) == 30)
        }
    }

    @Test func floodOfKeysStaysWithinItsMemoryOnEveryPeer() async throws {
        try await withTestCluster(2, configure: { $0.memory = .megabytes(8) }) { cluster in
            let peers = cluster.peers
            let limiter = logins(peers[0])
            // The second peer stores counts without having created this limiter.
            _ = peers[1].rateLimiter("other", key: Int.self, limit: 1, per: .seconds(1))
            let sessions = peers[0].cache("sessions", key: Int.self, value: String.self, options: .reloadable().with(nearFor: .zero))
            // Leave room for the limiter's 1 MiB, but not for all of the flood's counts.
            let session = String(repeating: "s", count: 2000)
            var sessionCount = 0
            while sessionCount < 5000, peers.map({ $0.snapshot() }).allSatisfy({ $0.storeBytesMax - $0.storeBytes > 1400 << 10 }) {
                for id in sessionCount..<sessionCount + 20 {
                    try await sessions.set(id, session)
                }
                sessionCount += 20
            }
            await withDiscardingTaskGroup { group in
                for caller in 0..<100 {
                    group.addTask {
                        for client in 0..<200 {
                            _ = await limiter.take("\(caller) \(client)")
                        }
                    }
                }
            }
            for peer in peers {
                let usage = try #require(peer.snapshot().caches["peercache.limit.logins"])
                #expect(usage.bytes <= 1 << 20)
                #expect((5000..<20_000).contains(usage.entries))
            }
            let local = try #require(peers[0].engine.plugins.first { RateLimitServer(callers: peers[0].engine.callers) }.limiters["logins"])
            #expect(local.keyCount <= 2 * LocalCounts.generationSize)
            #expect(peers.map { $0.snapshot().caches["sessions"]?.entries } == [sessionCount, sessionCount])
        }
    }

    @Test func ownerRejectsMalformedRequests() async throws {
        try await withTestCluster(2, prepare: { _ = logins($0) }) { cluster in
            let caller = cluster.peers[0].cluster
            let owner = cluster.peers[1].cluster.me
            let valid = RateLimitRequest(limit: 1, period: .milliseconds(1), cost: 1).bytes
            let name = "peercache.limit.logins"
            let requests = [
                (name, Array(valid.dropLast())), (name, RateLimitRequest(limit: 1, period: .max, cost: 1).bytes), ("users", valid),
            ]
            for (cache, body) in requests {
                let message = Message(.takeFromRateLimit, cache: Array(cache.utf8), key: [1], body: body)
                #expect(await caller.call(owner, message, timeout: caller.defaultTimeout).status == .malformed)
            }
        }
    }

    @Test func formatsAreStable() throws {
        let request = RateLimitRequest(limit: 5, period: .milliseconds(256), cost: 1)
        let zeros = [UInt8](repeating: 0, count: 6)
        #expect(request.bytes == [zeros, [0, 5], zeros, [1, 0], zeros, [0, 1]].flatMap(\.self))
        let outcome = RateWindow.take(request, from: nil, now: WallTime(milliseconds: 7))
        #expect(Array(outcome.answer.buffer.readableBytesView) == [[1], zeros, [0, 1], zeros, [1, 0]].flatMap(\.self))
        guard case .value(let stored, _, _, _) = outcome.content else {
            throw ConditionTimeoutError(description: "No window was stored.")
        }
        #expect(Array(stored.readableBytesView) == [zeros, [0, 7], zeros, [0, 1]].flatMap(\.self))
    }
}
