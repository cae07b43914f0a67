import PeerCacheEngine
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheTestSupport

/// A stopping peer delivers the invalidations that have returned without an acknowledgement.
@Suite(.simulated, .timeLimit(.minutes(2))) final class StopDeliveryTests: Sendable {
    /// There are more keys than retries can run at once, so they cannot all be waiting in a connection's buffer.
    private static let keys = Array(0..<300)
    private static let faultDuration = Duration.seconds(6)

    private let price = Lock("old")
    private let log = RecordedLog()

    private var hasWarnedOfInvalidations: Bool { log.lines.contains { $0.contains("unacknowledged invalidations") } }

    @discardableResult
    private func prices(_ peer: CachePeer) -> Cache<Int, String> {
        peer.cache("prices", key: Int.self, value: String.self, options: .reloadable(ttl: .hours(1))) { _ in self.price.withLock { $0 } }
    }

    /// Runs `body` with three servers that have cached the old prices, and with another peer that has not started.
    private func withCaller(
        _ role: CachePeerConfiguration.Role,
        _ body: (TestCluster, CachePeer) async throws -> Void
    ) async throws {
        try await withTestCluster(3, configure: { $0 = testConfiguration() }, prepare: { self.prices($0) }) { cluster in
            _ = try await prices(cluster.peers[0]).getMany(Self.keys)
            var configuration = testConfiguration(seeds: cluster.peers.compactMap(\.address))
            configuration.role = role
            configuration.logger = log.logger
            let caller = try CachePeer(configuration: configuration)
            prices(caller)
            try await body(cluster, caller)
        }
    }

    private func start(_ caller: CachePeer) async throws {
        try await caller.start()
        try await eventually("the caller is ready") { caller.readiness.isReady }
    }

    private func setLinks(of caller: CachePeer, to cluster: TestCluster, areBlocked: Bool) throws {
        for server in cluster.peers {
            try caller.setLink(to: server, isBlocked: areBlocked)
        }
    }

    private func changePrices(on caller: CachePeer) async {
        price.withLock { $0 = "new" }
        await prices(caller).invalidate(Self.keys)
    }

    private func stop(_ caller: CachePeer, endingFaultWith endFault: () async throws -> Void) async throws {
        async let stopped: Void = caller.stop()
        try await ClusterClock.sleep(for: Self.faultDuration)
        try await endFault()
        await stopped
    }

    private func expectNewPrices(in cluster: TestCluster) async throws {
        try await cluster.settle()
        for server in cluster.peers {
            let found = try await prices(server).getMany(Self.keys)
            #expect(found.values.count { $0 == "new" } == Self.keys.count)
        }
        #expect(!hasWarnedOfInvalidations)
    }

    @Test func observerWaitsForAPausedOwner() async throws {
        try await withCaller(.observer) { cluster, caller in
            try await start(caller)
            let paused = cluster.peers[2]
            try await cluster.pause(paused)
            await changePrices(on: caller)
            try await stop(caller) { try await cluster.resume(paused) }
            try await expectNewPrices(in: cluster)
        }
    }

    @Test(arguments: [CachePeerConfiguration.Role.observer, .peer])
    func peerThatHasNotJoinedKeepsSearching(role: CachePeerConfiguration.Role) async throws {
        try await withCaller(role) { cluster, caller in
            try setLinks(of: caller, to: cluster, areBlocked: true)
            try await caller.start()
            await changePrices(on: caller)
            try await stop(caller) { try setLinks(of: caller, to: cluster, areBlocked: false) }
            try await expectNewPrices(in: cluster)
            #expect(!caller.hasInvalidatedAlone)
        }
    }

    @Test func cutOffMemberWaitsForTheOthers() async throws {
        try await withCaller(.peer) { cluster, caller in
            try await start(caller)
            try setLinks(of: caller, to: cluster, areBlocked: true)
            try await eventually("the caller has declared the servers dead", seconds: 90) { caller.snapshot().memberCount == 1 }
            await changePrices(on: caller)
            try await stop(caller) { try setLinks(of: caller, to: cluster, areBlocked: false) }
            try await expectNewPrices(in: cluster)
        }
    }

    @Test(arguments: [CachePeerConfiguration.Role.observer, .peer])
    func stopGivesUpAfterHandOverTimeout(role: CachePeerConfiguration.Role) async throws {
        try await withCaller(role) { cluster, caller in
            try await start(caller)
            try setLinks(of: caller, to: cluster, areBlocked: true)
            await changePrices(on: caller)

            let startedAt = ClusterClock.monotonicNow
            await caller.stop()
            let elapsed = (ClusterClock.monotonicNow - startedAt).duration
            #expect(elapsed >= caller.configuration.handOverTimeout)
            #expect(elapsed < caller.configuration.handOverTimeout + .seconds(5))
            #expect(hasWarnedOfInvalidations)
        }
    }
}
