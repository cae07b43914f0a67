import PeerCacheCore
import PeerCacheTestTraits
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
@testable import PeerCacheTier

/// A cache that requires the tier waits for a slow one until `requestTimeout`. Other caches continue without it after its `timeout`.
@Suite(.simulated, .timeLimit(.minutes(2))) struct TierStallTests: TierFixture {
    let store = BreakableStore()
    let source = CountingSource()

    private func withSessions(_ count: Int, _ body: ([CachePeer], [SessionStore], [Cache<Int, String>]) async throws -> Void) async throws {
        try await withPeers(count, timeout: .milliseconds(200)) { peers, caches in
            let sessions = peers.map { SessionStore($0, options: .sessions(ttl: .hours(1))) }
            try await ClusterClock.sleep(for: .milliseconds(200))
            try await waitUntilFlushed(peers)
            try await body(peers, sessions, caches)
        }
    }

    /// Runs `body` while the store hangs for a time.
    private func stalling<Result>(for duration: Duration, _ body: () async throws -> Result) async throws -> Result {
        let store = store
        store.setMode(.hangs)
        async let recovery: Void = {
            try await ClusterClock.sleep(for: duration)
            store.setMode(.works)
        }()
        let result = try await body()
        try await recovery
        // Hanging operations poll the mode. Let those of the background work end before the next stall.
        try await ClusterClock.sleep(for: .milliseconds(10))
        return result
    }

    @Test(arguments: [1, 3], [350, 1_500]) func loginsAndLogoutsOutlastRepeatedStalls(peerCount: Int, milliseconds: Int) async throws {
        let stall = Duration.milliseconds(milliseconds)
        var loggedIn: [String] = []
        var loggedOut: [String] = []
        try await withSessions(peerCount) { _, sessions, _ in
            for round in 0..<6 {
                let instance = sessions[round % peerCount]
                // The first login of a user stalls at a read of the tier, and the second at a write.
                loggedIn.append(try await stalling(for: stall) { try await instance.logIn("Ada", user: "\(round)") })
                let id = try await stalling(for: stall) { try await instance.logIn("Ada", user: "\(round)") }
                try await stalling(for: stall) { try await instance.remove(id) }
                loggedOut.append(id)
            }
            // No later write can reach the tier, so it must have had each change when its call returned.
            store.setMode(.fails)
        }
        store.setMode(.works)
        try await withSessions(1) { _, sessions, _ in
            for id in loggedIn {
                let found = try await sessions[0].get(id, as: String.self)
                #expect(found == "Ada")
            }
            for id in loggedOut {
                let found = try await sessions[0].entry(id)
                #expect(found == nil)
            }
        }
    }

    @Test func loginsSucceedIfEveryResponseExceedsTheTimeout() async throws {
        try await withSessions(2) { _, sessions, _ in
            store.setLatency(.milliseconds(350))
            for user in 0..<6 {
                let id = try await sessions[user % 2].logIn("Ada", user: "\(user)")
                #expect(try await sessions[0].get(id) == "Ada")
            }
        }
    }

    @Test func reloadableCacheDoesNotWaitWithTheSessions() async throws {
        try await withSessions(1) { peers, sessions, caches in
            source[1] = "row"
            store.setMode(.hangs)
            let instance = sessions[0]
            async let login = instance.logIn("Ada", user: "7")

            let start = ClusterClock.monotonicNow
            try await caches[0].set(2, "written")
            try await caches[0].expect(1, "row")
            await caches[0].invalidate(2)
            #expect(ClusterClock.monotonicNow - start < .milliseconds(400))
            #expect(peers[0].tier?.isUp == false)

            store.setMode(.works)
            #expect(try await instance.get(login) == "Ada")
            try await eventually("the tier is up") { peers[0].tier?.isUp == true }
            try await waitUntilFlushed(peers)
        }
    }

    @Test(arguments: [1, 3]) func writeThrowsAtTheRequestTimeoutAndThenAtOnce(peerCount: Int) async throws {
        try await withPeers(peerCount, timeout: .milliseconds(200), options: .cacheOnly(), hasLoader: false) { peers, caches in
            let timeout = TimeSpan(peers[0].configuration.requestTimeout)
            store.setMode(.hangs)
            let start = ClusterClock.monotonicNow
            try await expectError(.indeterminate) { try await caches[0].set(1, "first") }
            let waited = ClusterClock.monotonicNow - start
            #expect(waited > timeout / 2 && waited <= timeout)

            try await ClusterClock.sleep(for: .seconds(1))
            let retry = ClusterClock.monotonicNow
            try await expectError(.indeterminate) { try await caches[0].set(1, "second") }
            #expect(ClusterClock.monotonicNow - retry < .milliseconds(100))
        }
    }

    @Test func removeAllOutlastsAStall() async throws {
        try await withPeers(2, timeout: .milliseconds(200), options: .cacheOnly(), hasLoader: false) { _, caches in
            try await caches[0].set(1, "removed")
            try await stalling(for: .seconds(1)) { try await caches[0].removeAll() }
            try await caches[1].expect(1, nil)
        }
    }

    @Test func stoppingThePeerEndsAWaitingWrite() async throws {
        try await withPeers(1, timeout: .milliseconds(200), options: .cacheOnly(), hasLoader: false) { peers, caches in
            let cache = caches[0]
            store.setMode(.hangs)
            async let write = expectError(.indeterminate) { try await cache.set(1, "unsent") }
            try await ClusterClock.sleep(for: .milliseconds(500))
            peers[0].tier?.stop()
            let start = ClusterClock.monotonicNow
            _ = try await write
            #expect(ClusterClock.monotonicNow - start < .milliseconds(100))
        }
    }
}
