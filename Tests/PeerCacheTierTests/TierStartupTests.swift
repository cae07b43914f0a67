import PeerCacheCore
import PeerCacheTesting
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheTier
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// A peer that is still opening its first connection to the tier must not mistake that for an outage.
@Suite(.simulated, .timeLimit(.minutes(2))) struct TierStartupTests: TierFixture {
    let store = BreakableStore()
    let source = CountingSource()

    /// The two ways to start a peer.
    enum PeerKind: CaseIterable, Sendable {
        case networked
        case alone
    }

    /// Runs `body` as soon as a new peer accepts calls. The peer's connection to the tier takes 200 ms to open.
    /// - Parameter timeout: The tier's timeout. The default is long enough for a busy machine.
    private func withNewPeer(
        _ kind: PeerKind,
        timeout: Duration = .seconds(10),
        requestTimeout: Duration = .seconds(30),
        _ body: (Cache<Int, String>) async throws -> Void
    ) async throws {
        let tier = CachePeerConfiguration.Tier.store(SlowToConnect(base: store), timeout: timeout)
        let configure: @Sendable (inout CachePeerConfiguration) -> Void = {
            $0.cluster = "startup"
            $0.tier = tier
            $0.requestTimeout = requestTimeout
        }
        switch kind {
        case .networked:
            try await withTestCluster(1, configure: configure) {
                try await body($0.peers[0].cache("c", key: Int.self, value: String.self, options: .reloadable()))
            }
        case .alone:
            let peer = try CachePeer.alone(configure: configure)
            try await body(peer.cache("c", key: Int.self, value: String.self, options: .reloadable()))
            await peer.stop()
        }
    }

    /// Runs `body` with a peer that is connected to the tier, and waits until the tier has its writes.
    private func withConnectedPeer(_ body: (Cache<Int, String>) async throws -> Void) async throws {
        try await withCluster(of: 1) {
            $0.cluster = "startup"
            $0.tier = .store(store, timeout: .seconds(5))
        } _: { peers in
            let cache = peers[0].cache("c", key: Int.self, value: String.self, options: .reloadable())
            try await waitUntilFlushed(peers)
            try await body(cache)
            try await waitUntilFlushed(peers)
        }
    }

    @Test(arguments: PeerKind.allCases) func firstReadFindsTheValueInTheTier(kind: PeerKind) async throws {
        try await withConnectedPeer { try await $0.set(1, "stored") }
        try await withNewPeer(kind) { try await $0.expect(1, "stored") }
    }

    @Test(arguments: PeerKind.allCases) func firstUpdateStartsFromTheValueInTheTier(kind: PeerKind) async throws {
        try await withConnectedPeer { try await $0.set(1, "stored") }
        try await withNewPeer(kind) { cache in
            try await cache.update(1) { $0 = ($0 ?? "missing") + " and updated" }
            try await cache.expect(1, "stored and updated")
        }
    }

    @Test(arguments: PeerKind.allCases) func firstSetReachesTheTierBeforeItReturns(kind: PeerKind) async throws {
        try await withNewPeer(kind) { try await $0.set(1, "stored") }
        try await withConnectedPeer { try await $0.expect(1, "stored") }
    }

    @Test(arguments: PeerKind.allCases, [false, true])
    func firstRemovalReachesTheTierBeforeItReturns(kind: PeerKind, removesAll: Bool) async throws {
        try await withConnectedPeer { try await $0.set(1, "stored") }
        try await withNewPeer(kind) {
            if removesAll {
                try await $0.removeAll()
            } else {
                try await $0.remove(1)
            }
        }
        try await withConnectedPeer { try await $0.expect(1, nil) }
    }

    @Test(arguments: PeerKind.allCases, [BreakableStore.Mode.fails, .hangs, .hangsIgnoringCancellation])
    func peerStartsWithoutAnUnavailableTier(kind: PeerKind, mode: BreakableStore.Mode) async throws {
        store.setMode(mode)
        defer { store.setMode(.works) }
        try await withNewPeer(kind, timeout: .milliseconds(200)) { cache in
            try await cache.expect(1, nil)
            try await cache.set(1, "in memory")
            try await cache.expect(1, "in memory")
        }
    }

    /// If the peer took over slots while it was still connecting to the tier, the other peers would have to wait for that connection too.
    @Test func peerConnectsBeforeItListens() async throws {
        let starting = Lock<CachePeer?>(nil)
        defer { starting.withLock { $0 = nil } }
        let tier = SlowToConnect(base: store) { #expect(starting.withLock { $0 }?.hasStarted == false) }
        try await withTestCluster(1) {
            $0.tier = .store(tier, timeout: .seconds(10))
            $0.requestTimeout = .seconds(30)
        } prepare: { peer in
            starting.withLock { $0 = peer }
        } _: { _ in
            #expect(store.connects == 1)
        }
    }

    @Test(arguments: PeerKind.allCases) func shortRequestTimeoutEndsTheWaitButNotTheAttempt(kind: PeerKind) async throws {
        store.setMode(.hangs)
        try await withNewPeer(kind, requestTimeout: .seconds(1)) { cache in
            try await eventually("the peer has stopped waiting") {
                (cache.untyped.owner.backingStore as? CacheTier)?.tier.state.withLock(\.link.isUnavailable) == true
            }
            store.setMode(.works)
            try await eventually("the tier is connected") { (cache.untyped.owner.backingStore as? CacheTier)?.tier.isUp == true }
            #expect(store.connects == 1)
        }
    }
}

private struct SlowToConnect: TierStore {
    let base: BreakableStore
    var afterDelay: @Sendable () -> Void = {}

    func connect() async throws -> String {
        try await ClusterClock.sleep(for: .milliseconds(200))
        afterDelay()
        return try await base.connect()
    }

    func read(_ keys: [[UInt8]]) async throws -> [[UInt8]?] {
        try await base.read(keys)
    }

    func write(_ entries: [TierEntry]) async throws -> [Bool] {
        try await base.write(entries)
    }
}
