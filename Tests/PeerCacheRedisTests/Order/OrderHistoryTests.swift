import NIOCore
import PeerCacheCore
import PeerCacheTestTraits
import PeerCacheWireSamples
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
@testable import PeerCacheTransport

/// Checks that the ports of three peers behave like one Redis server while further peers join and leave. All durations are virtual.
@Suite(.simulated, .timeLimit(.minutes(5))) struct OrderHistoryTests {
    private static let steadyRounds = 30
    private static let membershipChanges = 2
    /// The rounds that a join or a stop may take. The limit only keeps a failing test from hanging.
    private static let changeRoundsMax = 1_000
    /// This is longer than a read waits for a lost connection, but shorter than it waits for a peer that has just joined.
    private static let joinerLinkDelay = Duration.milliseconds(300)
    /// How long the first write of a pipeline is delayed. This is too short to make a peer look slow.
    private static let writeLinkDelay = Duration.milliseconds(20)

    @Test(arguments: OrderWorkload.Writes.allCases, Seeds.chosen([1]))
    func portsKeepOneOrderWhilePeersJoinAndLeave(writes: OrderWorkload.Writes, seed: UInt64) async throws {
        try await checkHistory(of: writes, seed: seed) { peers, workload in
            for change in 0..<Self.membershipChanges {
                for _ in 0..<Self.steadyRounds {
                    try await workload.runRound()
                }
                try await joinAndLeave(peers, during: &workload, hasSlowTransaction: writes == .pipelined && change == 0)
            }
        }
    }

    @Test(arguments: Seeds.chosen([1])) func pipelinedWritesDoNotOvertakeADelayedWrite(seed: UInt64) async throws {
        try await checkHistory(of: .pipelined, seed: seed) { _, workload in
            // Two writes run one at a time, and four run as a batch.
            for length in [2, 4] {
                try await runSlowPipeline(workload, length: length)
            }
        }
    }

    /// Runs `body` on a cluster that stores the workload's keys, and then checks the commands that it has recorded.
    private func checkHistory(
        of writes: OrderWorkload.Writes,
        seed: UInt64,
        _ body: ([CachePeer], inout OrderWorkload) async throws -> Void
    ) async throws {
        try await withCluster(of: 3) { peers in
            var ports: [SimulatedPort] = []
            defer {
                for port in ports {
                    port.close()
                }
            }
            for peer in peers {
                ports.append(try await SimulatedPort(peer))
            }
            try await PeerCacheTestSupport.eventually("all peers are ready") { peers.allSatisfy(\.readiness.isReady) }

            var workload = OrderWorkload(writes, ports: ports, seed: seed)
            try await workload.storeKeys()
            try await body(peers, &workload)
            let violation = workload.recorder.history.firstViolation()
            #expect(violation == nil, "Replay: PEERCACHE_SEED=\(seed)")
        }
    }

    private func joinAndLeave(_ peers: [CachePeer], during workload: inout OrderWorkload, hasSlowTransaction: Bool) async throws {
        let seed = try #require(peers[0].address)
        let joiner = try CachePeer(configuration: testConfiguration(seeds: [seed]))
        _ = ByteCache(joiner, SimulatedPort.cacheName)

        try await withThrowingTaskGroup(of: Void.self) { group in
            defer { group.cancelAll() }
            if hasSlowTransaction {
                try await runSlowTransaction(workload, joiner: joiner) { group.addTask { try await joiner.run() } }
            } else {
                group.addTask { try await joiner.run() }
            }
            try await run(&workload, until: "the peer has joined") {
                joiner.readiness.isReady && peers.allSatisfy { hasPlacement($0, with: joiner) }
            }

            let hasStopped = Lock(false)
            group.addTask {
                await joiner.stop()
                hasStopped.withLock { $0 = true }
            }
            try await run(&workload, until: "the peer has left") {
                hasStopped.withLock { $0 } && !peers.contains { hasPlacement($0, with: joiner) }
            }
        }
    }

    private func hasPlacement(_ peer: CachePeer, with joiner: CachePeer) -> Bool {
        !peer.cluster.routing.placement.slots(ownedBy: joiner.cluster.me).isEmpty
    }

    private func run(_ workload: inout OrderWorkload, until event: String, _ hasHappened: () -> Bool) async throws {
        for _ in 0..<Self.changeRoundsMax {
            try await workload.runRound()
            if hasHappened() {
                return
            }
        }
        throw TimeoutError(description: "Timed out waiting until \(event)")
    }

    private func keys(ownedBy peer: CachePeer) -> [String] {
        let descriptor = ByteCache(peer, SimulatedPort.cacheName).cache.descriptor
        return OrderWorkload.keys.filter { peer.cluster.routing.isOwned(descriptor.hash(Array($0.utf8))) }
    }

    /// Sends a pipeline of plain writes, of which only the first has to cross a delayed link. Meanwhile a client reads the second key and
    /// then the first one. It asks their owners, so that the link does not delay its reads too.
    private func runSlowPipeline(_ workload: OrderWorkload, length: Int) async throws {
        let recorder = workload.recorder
        let writer = workload.ports[0]
        let slowOwner = workload.ports[1]
        let fastOwner = workload.ports[2]
        let slowKey = try #require(keys(ownedBy: slowOwner.peer).first)
        let fastKeys = Array(keys(ownedBy: fastOwner.peer).prefix(length - 1))
        try #require(fastKeys.count == length - 1)
        let pipelinedKeys = [slowKey] + fastKeys
        let writes = pipelinedKeys.map { HistoryRecorder.Request.set($0, version: recorder.nextNumber(), options: "") }

        try writer.peer.setDirectLink(to: slowOwner.peer, isBlocked: true)
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await writer.withClient { try await recorder.send(writes, with: $0) } }
            group.addTask {
                try await ClusterClock.sleep(for: Self.writeLinkDelay / 2)
                try await fastOwner.withClient { try await recorder.send([.get(fastKeys[0])], with: $0) }
                try await slowOwner.withClient { try await recorder.send([.get(slowKey)], with: $0) }
            }
            try await ClusterClock.sleep(for: Self.writeLinkDelay)
            try writer.peer.setDirectLink(to: slowOwner.peer, isBlocked: false)
            try await group.waitForAll()
        }
    }

    /// Writes all keys in one transaction, which pauses before the keys of the first peer. Meanwhile a peer joins, and clients read on the
    /// second peer, which has the new placement but no connection to the joiner. Random timing would hardly ever produce this.
    private func runSlowTransaction(_ workload: OrderWorkload, joiner: CachePeer, startJoiner: () -> Void) async throws {
        let recorder = workload.recorder
        let owner = workload.ports[0].peer
        let reader = workload.ports[1]
        let cache = ByteCache(owner, SimulatedPort.cacheName)
        let lateKeys = keys(ownedBy: owner)
        let earlyKeys = OrderWorkload.keys.filter { !lateKeys.contains($0) }

        let version = recorder.nextNumber()
        let deadline = ClusterClock.monotonicNow + .seconds(30)
        owner.engine.writes.gate.timeouts.withLock { $0 = .init(idle: .max, total: .max) }
        let locks = try await LockedKeys.retrying {
            try await cache.lock(OrderWorkload.keys.map { Array($0.utf8) }, .write, valueBytesMax: nil, until: deadline)
        }
        let transaction = try #require(locks)
        func write(_ keys: [String]) async throws {
            for key in keys {
                try await transaction.write(.store(ByteBuffer(string: "\(version)"), ttl: nil), to: Array(key.utf8))
            }
        }

        try await write(earlyKeys)
        try reader.peer.setLink(to: joiner, isBlocked: true)
        startJoiner()
        try await PeerCacheTestSupport.eventually("the reader has the new placement") { hasPlacement(reader.peer, with: joiner) }
        try await withThrowingTaskGroup(of: Void.self) { group in
            for (early, late) in zip(earlyKeys, lateKeys) {
                group.addTask { try await reader.withClient { try await recorder.send([.mget([early, late])], with: $0) } }
            }
            try await ClusterClock.sleep(for: Self.joinerLinkDelay)
            try reader.peer.setLink(to: joiner, isBlocked: false)
            try await write(lateKeys)
            recorder.record(.write(version: version, keys: OrderWorkload.keys), on: recorder.nextNumber(), sentAt: version)
            try await group.waitForAll()
        }
    }
}
