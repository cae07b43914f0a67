import PeerCacheTesting
import Testing

@testable import PeerCache

/// A peer that is still opening its first connection to the tier must not mistake that for an outage.
@Suite(.serialized, .timeLimit(.minutes(2))) struct TierStartupTests: TierFixture {
    let store = BreakableStore()
    let source = CountedSource()

    /// The two ways to start a peer.
    enum PeerKind: CaseIterable, Sendable { case networked, alone }

    /// Runs `body` as soon as a new peer accepts calls. The peer's connection to the tier takes 200 ms to open.
    private func withNewPeer(_ kind: PeerKind, _ body: (Cache<Int, String>) async throws -> Void) async throws {
        let tier = CachePeerConfiguration.Tier.store(SlowToConnect(base: store), timeout: .seconds(5))
        let configure: @Sendable (inout CachePeerConfiguration) -> Void = { ($0.cluster, $0.tier) = ("startup", tier) }
        switch kind {
        case .networked:
            try await withTestCluster(1, configure: configure) { try await body($0.peers[0].cache("c", key: Int.self, value: String.self)) }
        case .alone:
            let peer = try CachePeer.alone(configure: configure)
            try await body(peer.cache("c", key: Int.self, value: String.self))
            await peer.stop()
        }
    }

    /// Runs `body` with a peer that is connected to the tier, and waits until the tier has its writes.
    private func withConnectedPeer(_ body: (Cache<Int, String>) async throws -> Void) async throws {
        try await withCluster(of: 1) {
            ($0.cluster, $0.tier) = ("startup", .store(store, timeout: .seconds(5)))
        } _: { peers in
            let cache = peers[0].cache("c", key: Int.self, value: String.self)
            try await expectIdle(peers)
            try await body(cache)
            try await expectIdle(peers)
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
        try await withNewPeer(kind) { if removesAll { try await $0.removeAll() } else { try await $0.remove(1) } }
        try await withConnectedPeer { try await $0.expect(1, nil) }
    }

    @Test(arguments: PeerKind.allCases, [BreakableStore.Mode.fails, .hangs, .hangsForGood])
    func peerStartsWithoutAnUnavailableTier(kind: PeerKind, mode: BreakableStore.Mode) async throws {
        store.become(mode)
        defer { store.become(.works) }
        try await withNewPeer(kind) { cache in
            try await cache.expect(1, nil)
            try await cache.set(1, "in memory")
            try await cache.expect(1, "in memory")
        }
    }

    /// The other peers would have to wait too if this one took over slots while it connects.
    @Test func peerConnectsBeforeItListens() async throws {
        try await withNewPeer(.networked) { #expect($0.core.peer.tier?.isUp == true) }
    }
}

private struct SlowToConnect: TierStore {
    let base: BreakableStore

    func connect() async throws -> String {
        try await Task.sleep(for: .milliseconds(200))
        return try await base.connect()
    }

    func read(_ keys: [[UInt8]]) async throws -> [[UInt8]?] { try await base.read(keys) }
    func write(_ entries: [TierEntry]) async throws -> [Bool] { try await base.write(entries) }
}
