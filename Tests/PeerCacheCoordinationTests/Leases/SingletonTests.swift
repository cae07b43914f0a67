import PeerCacheTestTraits
import PeerCacheTesting
import ServiceLifecycle
import Testing

@testable import PeerCache
@testable import PeerCacheCoordination
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Runs a singleton on several peers, and records an issue if two runs overlap or a token does not increase.
private final class Job: Sendable {
    struct Run {
        let peer: CachePeer
        let lease: SingletonLease
        var isRunning = true
    }

    private let state = Lock<[Run]>([])
    private let name: String
    private let mayOverlap: Bool
    private let windDown: Duration

    /// - Parameter windDown: How long the work takes to end after it has been cancelled.
    init(name: String = "job", mayOverlap: Bool = false, windDown: Duration = .milliseconds(100)) {
        self.name = name
        self.mayOverlap = mayOverlap
        self.windDown = windDown
    }

    var runs: [Run] { state.withLock { $0 } }
    var running: [Run] { runs.filter(\.isRunning) }

    func singleton(on peer: CachePeer) -> Singleton {
        peer.singleton(name, shutdownTimeout: .zero) { [self] lease in
            let earlier = state.withLock { exchange(&$0, with: $0 + [Run(peer: peer, lease: lease)]) }
            #expect(earlier.allSatisfy { $0.lease.token < lease.token })
            #expect(earlier.allSatisfy { mayOverlap || !$0.isRunning })
            await ChangeSignal().wait { false }
            try await Task { try await ClusterClock.sleep(for: windDown) }.value
            state.withLock { $0[earlier.count].isRunning = false }
        }
    }

    /// Runs the singleton on all peers while `body` runs. The argument of `body` is the first holder.
    func run(on peers: [CachePeer], _ body: (CachePeer) async throws -> Void) async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            defer { group.cancelAll() }
            for peer in peers {
                group.addTask { try await self.singleton(on: peer).run() }
            }
            try await body(try await start(1).peer)
        }
    }

    /// Waits until the work has started `count` times, and returns that run.
    @discardableResult
    func start(_ count: Int) async throws -> Run {
        try await eventually("the work starts \(count) times", seconds: 30) { runs.count >= count }
        return runs[count - 1]
    }
}

private func withStandardCluster(_ count: Int, _ body: (TestCluster) async throws -> Void) async throws {
    try await withTestCluster(
        count,
        configure: {
            $0.failureDetection = .standard
            $0.resumeDelay = CachePeerConfiguration(cluster: "test").resumeDelay
        },
        prepare: { _ = $0.singleton("job") {} },
        body
    )
}

/// Returns a peer that does or does not own the key of the lease.
private func peer(of cluster: TestCluster, ownsLease: Bool) throws -> CachePeer {
    let found = cluster.peers.first { $0.owns(Array("job".utf8), of: "peercache.singletons") == ownsLease }
    return try #require(found)
}

/// Returns a name whose lease the peer owns.
private func name(ownedBy peer: CachePeer) throws -> String {
    let found = (0..<1000).map { "job \($0)" }.first { peer.owns(Array($0.utf8), of: "peercache.singletons") }
    return try #require(found)
}

@Suite(.simulated, .timeLimit(.minutes(2))) struct SingletonTests {
    @Test func workKeepsRunningWhenTheManualClockAdvances() async throws {
        let clock = ManualClock()
        let peer = try CachePeer.alone(clock: clock)
        let job = Job()
        try await job.run(on: [peer]) { _ in
            clock.advance(by: .hours(48))
            try await ClusterClock.sleep(for: .seconds(20))
            #expect(job.runs.count == 1)
            #expect(job.running.first?.lease.isHeld == true)
            #expect(peer.metric("singleton_running", "job") == 1)
        }
        #expect(job.running.isEmpty)
        #expect(!job.runs[0].lease.isHeld)
        #expect(peer.metric("singleton_running", "job") == 0)
        #expect(peer.metric("singleton_starts_total", "job") == 1)
    }

    @Test func undecodableRecordDoesNotStopTheWork() async throws {
        let peer = try CachePeer.alone()
        let records = peer.leaseCache("peercache.singletons").untyped
        let garbage = try ValueCodec<Int>.json.encode(1)
        _ = try await records.client.set(garbage, ttl: nil, under: records.descriptor.key(Array("job".utf8)))
        let job = Job()
        try await job.run(on: [peer]) { _ in
            #expect(job.runs.count == 1)
            #expect(records.statistics.counters.value(.decodeFailures) > 0)
        }
    }

    @Test func manualClockSkipsTheWaitOnlyAfterTheHolderIsGone() async throws {
        try await withTestCluster(3) { cluster in
            let job = Job()
            try await job.run(on: cluster.peers) { holder in
                cluster.clock.advance(by: .hours(1))
                try await ClusterClock.sleep(for: .seconds(15))
                try await cluster.kill(holder)
                try await ClusterClock.sleep(for: .seconds(1))
                #expect(job.runs.count == 1)
                let start = ClusterClock.monotonicNow
                cluster.clock.advance(by: .seconds(15))
                try await job.start(2)
                #expect(elapsed(since: start) < .seconds(1))
            }
        }
    }

    @Test func workMovesWithinASecondOfAGracefulShutdown() async throws {
        try await withStandardCluster(3) { cluster in
            let job = Job()
            let peers = cluster.peers
            let services = ServiceGroup(services: [job.singleton(on: peers[0])], logger: peers[0].logger)
            async let first: Void = services.run()
            try await job.start(1)
            try await job.run(on: Array(peers.dropFirst())) { _ in
                try await ClusterClock.sleep(for: .seconds(3))
                let start = ClusterClock.monotonicNow
                await services.triggerGracefulShutdown()
                try await job.start(2)
                #expect(elapsed(since: start) < .seconds(1))
            }
            try await first
        }
    }

    @Test func workMovesWithinASecondIfOnlyThePeerIsStopped() async throws {
        try await withStandardCluster(3) { cluster in
            let job = Job()
            try await job.run(on: cluster.peers) { _ in
                for count in 1...2 {
                    let start = ClusterClock.monotonicNow
                    try await cluster.stop(job.runs[count - 1].peer)
                    try await job.start(count + 1)
                    #expect(elapsed(since: start) < .seconds(1))
                }
            }
        }
    }

    @Test func leaseIsRenewedUntilSlowWorkHasEnded() async throws {
        try await withStandardCluster(2) { cluster in
            let job = Job(windDown: .seconds(15))
            let first = Task { try await job.singleton(on: cluster.peers[0]).run() }
            try await job.start(1)
            try await job.run(on: [cluster.peers[1]]) { _ in
                first.cancel()
                try await job.start(2)
            }
            try await first.value
        }
    }

    /// Pausing a test peer stops only its network, so this also shows that the holder cancels its work before the next one starts.
    @Test(arguments: [false, true], [3, 5])
    func workMovesWithin15SecondsAfterAMachineIsLost(ownsLease: Bool, peerCount: Int) async throws {
        try await withStandardCluster(peerCount) { cluster in
            let job = Job()
            let holder = try peer(of: cluster, ownsLease: ownsLease)
            try await job.run(on: [holder]) { _ in
                try await job.run(on: cluster.peers.filter { $0 !== holder }) { _ in
                    try await ClusterClock.sleep(for: .milliseconds(3010))
                    let start = ClusterClock.monotonicNow
                    try await cluster.pause(holder)
                    #expect(try await job.start(2).peer !== holder)
                    #expect(elapsed(since: start) < .seconds(15))
                    #expect(holder.metric("singleton_leases_lost_total", "job") == 1)
                    try await cluster.resume(holder)
                    try await ClusterClock.sleep(for: .seconds(15))
                    #expect(job.runs.count == 2)
                    #expect(job.running.count == 1)
                }
            }
        }
    }

    /// The survivor with the higher ID has no majority. It waits for discovery, and then for a lease that it may not know of.
    @Test(arguments: [false, true], [(0, 0), (0, 1), (1, 0), (1, 1)])
    func workMovesAfterOneOfTwoMachinesIsLost(survivorHasLowerID: Bool, index: (holder: Int, owner: Int)) async throws {
        try await withStandardCluster(2) { cluster in
            let peers = cluster.peers.sorted { ($0.cluster.me < $1.cluster.me) == survivorHasLowerID }
            let survivor = peers[0]
            let job = Job(name: try name(ownedBy: peers[index.owner]), mayOverlap: true)
            let holder = peers[index.holder]
            try await job.run(on: [holder]) { _ in
                try await job.run(on: peers.filter { $0 !== holder }) { _ in
                    try await ClusterClock.sleep(for: .milliseconds(3010))
                    try await cluster.pause(peers[1])
                    try await ClusterClock.sleep(for: .seconds(survivorHasLowerID ? 14 : 75))
                    let token = job.running.first { $0.peer === survivor && $0.lease.isHeld }?.lease.token
                    #expect(token != nil)
                    try await ClusterClock.sleep(for: .seconds(60))
                    #expect(job.running.contains { $0.lease.token == token }, "the work is not interrupted again")
                    try await cluster.resume(peers[1])
                    try await ClusterClock.sleep(for: .seconds(15))
                    #expect(job.running.count == 1)
                }
            }
        }
    }

    @Test(arguments: [0, 1]) func twoPeersThatAreSplitNeverBothRunTheWork(holderIndex: Int) async throws {
        try await withStandardCluster(2) { cluster in
            let peers = cluster.peers.sorted { $0.cluster.me < $1.cluster.me }
            let job = Job()
            try await job.run(on: [peers[holderIndex]]) { _ in
                try await job.run(on: [peers[1 - holderIndex]]) { _ in
                    try await ClusterClock.sleep(for: .seconds(3))
                    try peers[0].setLink(to: peers[1], isBlocked: true)
                    try await ClusterClock.sleep(for: .seconds(90))
                    #expect(job.running.map(\.peer.id) == [peers[0].id])
                    try peers[0].setLink(to: peers[1], isBlocked: false)
                    try await ClusterClock.sleep(for: .seconds(20))
                    #expect(job.running.count == 1)
                }
            }
        }
    }

    /// The holder keeps its lease until it yields, and the other peer has no record of that.
    @Test func workStartsInAResumedGroupOnlyAfterItHasEndedInTheOther() async throws {
        try await withStandardCluster(2) { cluster in
            let peers = cluster.peers.sorted { $0.cluster.me < $1.cluster.me }
            let job = Job()
            try await job.run(on: [peers[1]]) { _ in
                try await job.run(on: [peers[0]]) { _ in
                    try peers[0].setLink(to: peers[1], isBlocked: true)
                    try await job.start(2)
                    try peers[0].restrictDiscovery(to: [peers[1]])
                    try await waitUntilResumed([peers[1]])
                    #expect(try await job.start(3).peer === peers[1])
                }
            }
        }
    }

    @Test func observerOfOnePeerDoesNotStartASecondRun() async throws {
        try await withStandardCluster(1) { cluster in
            let seeds = cluster.peers.compactMap(\.address)
            let job = Job()
            let observer = try CachePeer(configuration: testConfiguration(seeds: seeds) { $0.role = .observer })
            try await observer.start()
            try await job.run(on: cluster.peers) { _ in
                try await job.run(on: [observer]) { _ in try await ClusterClock.sleep(for: .seconds(20)) }
                #expect(job.runs.count == 1)
            }
            await observer.stop()
        }
    }

    @Test(arguments: [false, true])
    func workContinuesIfTheOwnerOfTheLeaseFails(isKilled: Bool) async throws {
        try await withStandardCluster(3) { cluster in
            let job = Job()
            let owner = try peer(of: cluster, ownsLease: true)
            let others = cluster.peers.filter { $0 !== owner }
            try await job.run(on: others) { _ in
                if isKilled {
                    try await cluster.kill(owner)
                } else {
                    try await cluster.pause(owner)
                }
                try await ClusterClock.sleep(for: .seconds(25))
                #expect(job.runs.count == 1)
                #expect(job.running.count == 1)
            }
        }
    }

    @Test func lostRecordDoesNotStartASecondRun() async throws {
        try await withStandardCluster(3) { cluster in
            let job = Job()
            try await job.run(on: cluster.peers) { holder in
                for _ in 0..<10 {
                    try await ClusterClock.sleep(for: .milliseconds(1300))
                    try await holder.leaseCache("peercache.singletons").remove("job")
                }
                #expect(job.runs.count == 1)
                #expect(job.running.count == 1)
            }
        }
    }

    /// Behind a firewall that rejects connections, each of two peers concludes that the other has crashed.
    @Test func higherTokenContinuesAfterAPartitionHeals() async throws {
        try await withTestCluster(2) { cluster in
            let job = Job(mayOverlap: true)
            try await job.run(on: cluster.peers) { holder in
                try await cluster.divide([holder])
                let second = try await job.start(2)
                try await cluster.heal()
                try await ClusterClock.sleep(for: .seconds(5))
                #expect(job.running.map(\.lease.token) == [second.lease.token])
            }
        }
    }

    @Test(arguments: [false, true])
    func workThatEndsByItselfIsLoggedAndRestarted(isThrowing: Bool) async throws {
        let log = RecordedLog()
        let peer = try CachePeer.alone { $0.logger = log.logger }
        let singleton = peer.singleton("job") {
            if isThrowing {
                throw ConditionTimeoutError(description: "no database")
            }
        }
        let running = Task { try await singleton.run() }
        try await ClusterClock.sleep(for: .seconds(12))
        running.cancel()
        try await running.value
        #expect(peer.metric("singleton_failures_total", "job") == 3)
        #expect(log.lines.count { $0.contains(isThrowing ? "no database" : "work returned") } == 3)
    }
}
