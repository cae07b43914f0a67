import PeerCache
import PeerCacheCore
import PeerCacheHistories
import PeerCacheTestRuntime
import PeerCacheTransport
import Testing

/// Four instances of a service with default options, each in a simulated process. Tests inject faults into the ``victim``.
final class ServiceCluster: Sendable {
    private static let ports = Array(7_000..<7_004)
    static let sparePort = 7_004
    private static let stepInterval = Duration.milliseconds(100)

    let database: ServiceDatabase
    private let runtime: TestRuntime
    private let running = Lock<[ServiceInstance]>([])
    private let requestCount = Lock(0)

    private init(runtime: TestRuntime, database: ServiceDatabase) {
        self.runtime = runtime
        self.database = database
    }

    static func run(databaseLatency: Duration = .milliseconds(5), _ body: @Sendable (ServiceCluster) async throws -> Void) async throws {
        try await TestRuntime.run(seed: 1) { runtime in
            let cluster = ServiceCluster(runtime: runtime, database: ServiceDatabase(latency: databaseLatency))
            do {
                for port in ports {
                    try await cluster.startInstance(port: port)
                }
                try await cluster.wait(atMost: .seconds(20)) { cluster.isRecovered }
                try await body(cluster)
            } catch {
                try await cluster.stop()
                throw error
            }
            try await cluster.stop()
        }
    }

    var instances: [ServiceInstance] { running.withLock { $0 }.sorted { $0.port < $1.port } }
    var victim: ServiceInstance { instances[0] }
    /// The original instances other than the victim.
    var healthy: [ServiceInstance] { instances.filter { Self.ports.dropFirst().contains($0.port) } }

    /// Whether all instances are ready, healthy and own slots, and have nothing left to transfer or retry.
    var isRecovered: Bool {
        let peers = instances.map(\.peer)
        return peers.allSatisfy { peer in
            guard peer.ownsSlots, peer.findsAllMembersHealthy, peer.readiness.isReady, !peer.hasQueuedRemovals else { return false }
            guard peer.membersPresent.ids.count == peers.count, peer.membersPresent == peers[0].membersPresent else { return false }
            let snapshot = peer.snapshot()
            return snapshot.slotsUnsettled + snapshot.slotsOwed + snapshot.slotsDirty == 0
        }
    }

    // MARK: Starting and stopping

    @discardableResult
    func startInstance(port: Int, role: CachePeerConfiguration.Role = .peer) async throws -> ServiceInstance {
        let process = SimulatedProcess(on: runtime, wallClockError: .zero)
        let startup = Task(executorPreference: process) {
            let instance = try ServiceInstance(port: port, role: role, seeds: Self.ports, process: process, database: self.database)
            try await instance.peer.start { error in Issue.record(error) }
            return instance
        }
        let instance = try await startup.value
        running.withLock { $0.append(instance) }
        return instance
    }

    func kill(_ instance: ServiceInstance) {
        instance.process.kill()
        running.withLock { running in running.removeAll { $0.port == instance.port } }
    }

    /// Stops an instance as a deploy does.
    func stop(_ instance: ServiceInstance) async throws {
        try await instance.run { await $0.peer.stop() }
        kill(instance)
    }

    /// Changes the links between some instances and all others.
    func isolate(_ minority: [ServiceInstance], _ condition: LinkCondition = .dropping) {
        let majority = instances.filter { instance in !minority.contains { $0.port == instance.port } }
        for instance in minority {
            for other in majority {
                instance.process.setLink(to: other.process, condition)
            }
        }
    }

    private func stop() async throws {
        let stops = instances.map { instance in
            instance.process.setPool(.healthy)
            instance.process.resume()
            isolate([instance], .healthy)
            return instance.start { await $0.peer.stop() }
        }
        for stop in stops {
            try await stop.value
        }
        for instance in instances {
            kill(instance)
        }
        // Let the remaining timers pass their work to the killed processes. NIO traps if the runtime releases an unfulfilled promise.
        try await ClusterClock.sleep(for: .hours(1))
    }

    // MARK: Passing time

    /// Calls `step` about ten times a second.
    func repeating(for duration: Duration, _ step: () async throws -> Void) async throws {
        let end = ClusterClock.monotonicNow + TimeSpan(duration)
        while ClusterClock.monotonicNow < end {
            try await step()
            try await ClusterClock.sleep(for: Self.stepInterval)
        }
    }

    func wait(atMost limit: Duration, sourceLocation: SourceLocation = #_sourceLocation, until condition: () -> Bool) async throws {
        let end = ClusterClock.monotonicNow + TimeSpan(limit)
        while !condition() {
            try #require(ClusterClock.monotonicNow < end, "Timed out after \(limit)", sourceLocation: sourceLocation)
            try await ClusterClock.sleep(for: Self.stepInterval)
        }
    }

    // MARK: Requests

    func makeKey() -> Int {
        requestCount.withLock { count in
            count += 1
            return count
        }
    }

    /// Expects that `body` waits for at most one query, and not for a sick peer.
    func expectFast(sourceLocation: SourceLocation = #_sourceLocation, _ body: () async throws -> Void) async throws {
        let start = ClusterClock.monotonicNow
        try await body()
        let elapsed = (ClusterClock.monotonicNow - start).duration
        #expect(elapsed <= database.latency + AvailabilityRules.waitMax, sourceLocation: sourceLocation)
    }

    /// Reads a new key on one of the healthy instances.
    func expectFastRead(sourceLocation: SourceLocation = #_sourceLocation) async throws {
        let key = makeKey()
        try await expectFast(sourceLocation: sourceLocation) {
            let version = try await healthy[key % healthy.count].startRead(key).value
            #expect(version != nil, sourceLocation: sourceLocation)
        }
    }
}
