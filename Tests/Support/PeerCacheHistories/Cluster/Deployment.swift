import Logging
import PeerCache
import PeerCacheCore
import PeerCacheTestRuntime

/// The simulated platform. It starts and stops instances, lists them for discovery, and tells when they have settled.
final class Deployment: Sendable {
    /// The cluster did not reach a state that it must reach.
    struct Stalled: Error, CustomStringConvertible {
        let description: String
    }

    /// Lists the running instances of a region, as DNS would. A separated instance and the others do not see each other.
    private struct Discovery: PeerDiscovery {
        struct Unavailable: Error {}

        let deployment: Deployment
        let region: String
        let asker: Instance

        func peers() async throws -> [String] {
            guard asker.phase != .searching else {
                throw Unavailable()
            }
            let listed = deployment.running(in: region).filter { !$0.isSeparated && $0.phase != .searching }
            let visible = asker.isSeparated && region == asker.region ? [asker] : listed
            return visible.map { "127.0.0.1:\($0.port)" }
        }
    }

    static let requestTimeout = Duration.seconds(2)
    /// A storm, or a crash in a cluster of two, can lose the quorum of a strict cache. No other fault lasts this long for two peers.
    private static let strictResetAfter = Duration.seconds(40)
    private static let firstPort = 7_000
    private static let delayBetweenRegions = Duration.milliseconds(40)
    private static let pollInterval = Duration.milliseconds(50)
    /// A peer that has lost all others needs more than a minute to declare them dead, and then waits until it may resume.
    private static let waitMax = Duration.seconds(240)

    let scenario: Scenario
    private let recorder: Recorder
    private let workloads: [any Workload]
    private let instances = Lock<[Instance]>([])

    init(_ scenario: Scenario, workloads: [any Workload], recorder: Recorder) {
        self.scenario = scenario
        self.workloads = workloads
        self.recorder = recorder
    }

    /// All instances that were ever started.
    var all: [Instance] { instances.withLock { $0 } }
    var running: [Instance] { all.filter { $0.phase != .ended } }

    func running(in region: String) -> [Instance] {
        running.filter { $0.region == region }
    }

    // MARK: Starting and stopping

    /// - Parameter port: The port of an instance that has ended, as in a StatefulSet, or nil for a new address.
    @discardableResult
    func startInstance(in region: String, port: Int? = nil, phase: Instance.Phase = .serving) -> Instance {
        let number = all.count
        let clockSkew = recorder.duration(upTo: scenario.clockSkewMax)
        let clockLead: Duration = phase == .separated ? scenario.loneClockLead : .zero
        let process = SimulatedProcess(on: recorder.runtime, wallClockError: clockSkew + clockLead)
        let instance = Instance(
            number: number,
            region: region,
            port: port ?? Self.firstPort + number,
            phase: phase,
            process: process,
            recorder: recorder
        )
        repairLinks(of: instance)
        instances.withLock { $0.append(instance) }
        recorder.update { $0.lifetimes.append(History.Lifetime()) }
        recorder.trace("instance \(number) starts on port \(instance.port)")
        instance.start(configuration(of: instance), workloads: workloads, thinkTimeMax: scenario.thinkTimeMax)
        return instance
    }

    private func configuration(of instance: Instance) -> CachePeerConfiguration {
        var configuration = CachePeerConfiguration(cluster: "simulation")
        configuration.bind.port = instance.port
        configuration.identity.name = "\(instance.number)"
        configuration.identity.region = instance.region
        configuration.memory = .megabytes(4)
        configuration.eviction = scenario.evictsLeastRecentlyUsed ? .lru : .tinyLFU
        configuration.requestTimeout = Self.requestTimeout
        configuration.failureDetection = scenario.detectsFailuresFast ? .fast : .standard
        configuration.minimumPeers = 2
        configuration.strictResetAfter = Self.strictResetAfter
        configuration.eventLoopGroup = instance.process.makeEventLoop()
        configuration.logger = Logger(label: "instance \(instance.number)") { [recorder] in TraceLogHandler(label: $0, recorder: recorder) }
        configuration.discovery = .custom(Discovery(deployment: self, region: instance.region, asker: instance))
        for region in scenario.regions where region != instance.region {
            configuration.otherRegions[region] = .custom(Discovery(deployment: self, region: region, asker: instance))
        }
        for workload in workloads {
            workload.configure(&configuration)
        }
        return configuration
    }

    /// Stops instances gracefully, all at once, and waits until they have exited.
    func stop(_ instances: [Instance]) async throws {
        for instance in instances {
            instance.enter(.stopping)
        }
        try await wait(until: "the stopping instances have exited") { instances.allSatisfy { $0.phase == .ended } }
    }

    // MARK: Links

    func setLinks(between group: [Instance], and others: [Instance], _ condition: LinkCondition) {
        recorder.trace("the links from \(group.map(\.number)) to \(others.map(\.number)) are \(condition)")
        for instance in group {
            for other in others {
                instance.process.setLink(to: other.process, condition)
            }
        }
    }

    func repairLinks(of instance: Instance) {
        for other in all where other !== instance {
            let condition: LinkCondition = other.region == instance.region ? .healthy : .slow(Self.delayBetweenRegions)
            instance.process.setLink(to: other.process, condition)
        }
    }

    // MARK: Groups

    /// Runs until it is cancelled. Returns a description if it has found two instances that serve, and have declared each other dead.
    func watchForTwoGroups() async -> String? {
        while !Task.isCancelled {
            let episode = recorder.history.episodes.last
            let isAllowed = episode?.kind.allowsTwoGroups == true && episode?.settledAt == .never
            let serving = running.filter { $0.peer?.isAuthoritative == true }
            for (index, first) in serving.enumerated() where !isAllowed {
                for second in serving[..<index] where first.hasDeclaredDead(second) && second.hasDeclaredDead(first) {
                    return "Instances \(second.number) and \(first.number) serve in separate groups at \(recorder.now)"
                }
            }
            await recorder.sleep(for: Self.pollInterval)
        }
        return nil
    }

    // MARK: Waiting

    func settle() async throws {
        try await wait(until: "the cluster has settled") { isSettled }
    }

    func recover() async throws {
        try await wait(until: "every instance owns slots") { running.allSatisfy { $0.peer?.ownsSlots == true } && isSettled }
    }

    /// Whether the instances of each region agree on their members, and have no data left to transfer.
    var isSettled: Bool {
        scenario.regions.allSatisfy { isSettled(running(in: $0)) } && running.allSatisfy(hasDeliveredInvalidations)
    }

    /// Whether the given instances form a ready cluster without any other member, and have no data left to transfer.
    func isSettled(_ group: [Instance]) -> Bool {
        let peers = group.compactMap(\.peer)
        let views = peers.map(\.membersPresent)
        let ids = Set(peers.map(\.id))
        guard peers.count == group.count else { return false }
        guard views.allSatisfy({ $0.ids == ids && $0.digest == views[0].digest }) else { return false }
        guard peers.allSatisfy(\.readiness.isReady), peers.allSatisfy(\.findsAllMembersHealthy) else { return false }
        return peers.allSatisfy { peer in
            let snapshot = peer.snapshot()
            return snapshot.slotsUnsettled + snapshot.slotsOwed + snapshot.slotsDirty == 0
        }
    }

    private func hasDeliveredInvalidations(_ instance: Instance) -> Bool {
        guard let snapshot = instance.peer?.snapshot() else { return false }
        let regions = snapshot.regions ?? []
        return snapshot.invalidationsWaiting == 0 && regions.allSatisfy(\.isReached)
    }

    func wait(until expectation: String, _ condition: () -> Bool) async throws {
        guard await wait(atMost: Self.waitMax, until: condition) else {
            let states = running.map { instance in
                let snapshot = instance.peer?.snapshot()
                let transfers = snapshot.map { [$0.slotsUnsettled, $0.slotsOwed, $0.slotsDirty] } ?? []
                return
                    "instance \(instance.number): \(instance.peer?.readiness.reasons ?? []), unsettled, owed and dirty slots \(transfers)"
            }
            throw Stalled(description: "Timed out at \(recorder.now) waiting until \(expectation). \(states.joined(separator: "; "))")
        }
    }

    /// - Returns: Whether the condition was met in time.
    @discardableResult
    func wait(atMost limit: Duration, until condition: () -> Bool) async -> Bool {
        let deadline = recorder.now + limit
        while !condition() {
            guard recorder.now < deadline else { return false }
            await recorder.sleep(for: Self.pollInterval)
        }
        return true
    }
}

extension Instance {
    fileprivate func hasDeclaredDead(_ other: Instance) -> Bool {
        guard let peer, let otherPeer = other.peer else { return false }
        return peer.hasDeclaredDead(otherPeer)
    }
}
