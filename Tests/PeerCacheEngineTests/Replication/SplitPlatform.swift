import PeerCacheCore
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Runs peers with default timers on a simulated network that can be split, and answers their lookups.
final class SplitPlatform: Sendable {
    /// The name server's answer to a peer's lookups.
    enum Lookups: Sendable {
        case current
        /// The list as it was 30 seconds ago.
        case cached
        case empty
        case failing
    }

    private struct Discovery: PeerDiscovery {
        struct Failure: Error {}

        let platform: SplitPlatform
        let port: Int

        func peers() throws -> [String] {
            try platform.state.withLock { state in
                switch state.lookups[port] ?? .current {
                case .current:
                    return state.listed
                case .cached:
                    let cachedAt = ClusterClock.monotonicNow - Census.answerLifetime
                    return state.listings.last { $0.since <= cachedAt }?.addresses ?? state.listings[0].addresses
                case .empty:
                    return []
                case .failing:
                    throw Failure()
                }
            }
        }
    }

    private struct Instance {
        let peer: CachePeer
        let port: Int
        var side = 0
    }

    private struct State {
        var instances: [Instance] = []
        var tasks: [Task<Void, any Error>] = []
        var listings: [(since: MonotonicTime, addresses: [String])] = []
        var lookups: [Int: Lookups] = [:]
        var readyAt: [Int: MonotonicTime] = [:]

        var listed: [String] { listings.last?.addresses ?? [] }

        mutating func list(_ addresses: [String]) {
            listings.append((ClusterClock.monotonicNow, addresses))
        }
    }

    private static let firstPort = 7_600
    /// By default, Kubernetes drops a pod after three failed probes, which are ten seconds apart.
    private static let probeFailureTime = TimeSpan.seconds(20)
    private static let checkInterval = Duration.milliseconds(100)

    private let fixedListLength: Int?
    private let state = Lock(State())

    private init(fixedListLength: Int?) {
        self.fixedListLength = fixedListLength
    }

    static func run(fixedListLength: Int? = nil, _ body: (SplitPlatform) async throws -> Void) async throws {
        let platform = SplitPlatform(fixedListLength: fixedListLength)
        var failure: (any Error)?
        do {
            try await body(platform)
        } catch {
            failure = error
        }
        for task in platform.state.withLock({ exchange(&$0, with: State()) }).tasks {
            task.cancel()
            _ = await task.result
        }
        if let failure {
            throw failure
        }
    }

    static func sessions(_ peer: CachePeer) -> Cache<Int, String> {
        peer.cache("sessions", key: Int.self, value: String.self, options: .sessions(ttl: .hours(1)))
    }

    static func rows(_ peer: CachePeer) -> Cache<Int, String> {
        peer.cache("rows", key: Int.self, value: String.self) { "row \($0)" }
    }

    private static func address(at port: Int) -> String {
        "127.0.0.1:\(port)"
    }

    private var instances: [Instance] { state.withLock { $0.instances } }

    var serving: [CachePeer] { instances.map(\.peer).filter(\.engine.replicator.lease.isHeld) }

    var isOneReadyCluster: Bool {
        let peers = instances.map(\.peer)
        return peers.allSatisfy { $0.readiness.isReady && $0.cluster.routing.placement.members.count == peers.count }
    }

    // MARK: Instances

    /// Returns the peers in ID order, so the first one wins ties.
    func startCluster(of count: Int) async throws -> [CachePeer] {
        let peers = try await start(count: count)
        try await wait(atMost: .seconds(20)) { isOneReadyCluster }
        try await wait(for: .seconds(1))
        return peers.sorted { $0.cluster.me < $1.cluster.me }
    }

    /// Starts peers on the side that has not been cut off.
    @discardableResult
    func start(count: Int, beforeStart: ([CachePeer]) throws -> Void = { _ in }) async throws -> [CachePeer] {
        let firstPort = Self.firstPort + instances.count
        let added = try (firstPort..<firstPort + count).map(makeInstance)
        state.withLock { state in
            state.instances += added
            state.list(state.listed + added.map { Self.address(at: $0.port) })
        }
        let peers = added.map(\.peer)
        try applySides()
        try beforeStart(peers)
        let tasks = peers.map { peer in Task { try await peer.run() } }
        state.withLock { $0.tasks += tasks }
        try await eventually("the peers listen") { peers.allSatisfy { $0.address != nil } }
        return peers
    }

    private func makeInstance(at port: Int) throws -> Instance {
        var configuration = testConfiguration()
        configuration.bind.port = port
        configuration.discovery = .custom(Discovery(platform: self, port: port))
        if let fixedListLength {
            configuration.discovery = .peers((0..<fixedListLength).map { Self.address(at: Self.firstPort + $0) })
        }
        let peer = try CachePeer(configuration: configuration)
        _ = (Self.sessions(peer), Self.rows(peer))
        return Instance(peer: peer, port: port)
    }

    // MARK: Faults

    /// Moves the peers to a side of their own.
    func cutOff(_ peers: [CachePeer]) throws {
        try move(peers, to: 1 + (instances.map(\.side).max() ?? 0))
    }

    func move(_ peer: CachePeer, beside other: CachePeer) throws {
        let instance = try #require(instances.first { $0.peer === other })
        try move([peer], to: instance.side)
    }

    private func move(_ peers: [CachePeer], to side: Int) throws {
        state.withLock { state in
            for index in state.instances.indices where peers.contains(where: { $0 === state.instances[index].peer }) {
                state.instances[index].side = side
            }
        }
        try applySides()
    }

    func heal() throws {
        state.withLock { state in
            for index in state.instances.indices {
                state.instances[index].side = 0
            }
        }
        try applySides()
    }

    private func applySides() throws {
        let instances = instances
        for (index, first) in instances.enumerated() {
            for second in instances[..<index] {
                try first.peer.setLink(to: second.peer, isBlocked: first.side != second.side)
            }
        }
    }

    func unlist(_ peer: CachePeer) throws {
        let address = try #require(peer.address)
        state.withLock { state in state.list(state.listed.filter { $0 != address }) }
    }

    /// Imitates a Kubernetes Service without `publishNotReadyAddresses`, whose readiness probe is `/readyz`.
    func listOnlyReadyInstances() {
        let now = ClusterClock.monotonicNow
        let readyPorts = instances.filter(\.peer.readiness.isReady).map(\.port)
        state.withLock { state in
            for port in readyPorts {
                state.readyAt[port] = now
            }
            let ports = state.readyAt.filter { now < $0.value + Self.probeFailureTime }.keys.sorted()
            let addresses = ports.map(Self.address)
            if state.listed != addresses {
                state.list(addresses)
            }
        }
    }

    func setLookups(of peer: CachePeer, to lookups: Lookups) {
        state.withLock { state in
            for instance in state.instances where instance.peer === peer {
                state.lookups[instance.port] = lookups
            }
        }
    }

    // MARK: Waiting

    func wait(for duration: Duration) async throws {
        let end = ClusterClock.monotonicNow + TimeSpan(duration)
        try await wait(atMost: duration + .seconds(1)) { ClusterClock.monotonicNow >= end }
    }

    /// Throws if two groups serve before the condition holds, or if it does not hold in time.
    func wait(atMost limit: Duration, sourceLocation: SourceLocation = #_sourceLocation, until condition: () -> Bool) async throws {
        let deadline = ClusterClock.monotonicNow + TimeSpan(limit)
        while !condition() {
            try #require(!doTwoGroupsServe, "\(serving.map(\.engine.replicator.lease.voters))", sourceLocation: sourceLocation)
            try #require(ClusterClock.monotonicNow < deadline, "\(instances.map(\.peer.readiness.reasons))", sourceLocation: sourceLocation)
            try await ClusterClock.sleep(for: Self.checkInterval)
        }
    }

    private var doTwoGroupsServe: Bool {
        func omits(_ peer: CachePeer, _ other: CachePeer) -> Bool {
            peer.cluster.routing.view?.member(other.cluster.me)?.status.isPresent != true
        }
        let servers = instances.filter(\.peer.engine.replicator.lease.isHeld)
        return servers.contains { first in
            servers.contains { second in first.side != second.side && (omits(first.peer, second.peer) || omits(second.peer, first.peer)) }
        }
    }
}
