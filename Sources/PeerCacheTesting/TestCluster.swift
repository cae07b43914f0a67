// Test support for applications that use PeerCache. `CachePeer.alone` creates a peer without a network for unit tests. `withTestCluster`
// runs several real peers in one process, and can stop, kill, pause and partition them. `checkTierStore` verifies that a custom `TierStore`
// meets the peers' requirements.

internal import Logging
internal import NIOCore
internal import NIOPosix
public import PeerCache
internal import PeerCacheCore
@_exported public import PeerCacheTestTools
internal import PeerCacheTransport

/// The error for an invalid call to a ``TestCluster``, or for a call that timed out.
public struct TestClusterError: Error, Sendable, CustomStringConvertible {
    /// A description of the invalid call. After a timeout, it describes the state of each peer.
    public let description: String
}

/// Runs `body` with a cluster of real peers in this process, and stops them all afterwards.
///
/// ```swift
/// try await withTestCluster(3) { cluster in
///     let caches = cluster.peers.map { $0.cache("drafts", key: Int.self, value: String.self, options: .cacheOnly()) }
///     try await caches[0].set(1, "Dear Ada")
///     #expect(try await caches[2].get(1) == "Dear Ada")
/// }
/// ```
///
/// The peers listen on ephemeral ports of 127.0.0.1, and have all joined before `body` starts.
/// - Parameters:
///   - count: The initial number of peers, 1...50.
///   - configure: Modifies the configuration of each peer, including peers that join later. The cluster overrides each peer's address,
///     discovery and event loops.
///   - prepare: Called with each peer before it runs, to register caches as an application would. If a cache is registered later, the peers
///     first fetch its values from each other (see ``TestCluster/settle()``).
///   - body: The test code. The peers stop when it returns.
/// - Throws: Any error from `body`, ``TestClusterError``, or `PeerCacheError` for an invalid configuration.
public func withTestCluster<Result: Sendable>(
    _ count: Int = 3,
    configure: @escaping @Sendable (inout CachePeerConfiguration) -> Void = { _ in },
    prepare: @escaping @Sendable (CachePeer) -> Void = { _ in },
    _ body: (TestCluster) async throws -> Result
) async throws -> Result {
    guard 1...50 ~= count else {
        throw TestClusterError(description: "Cannot create a cluster of \(count) peers; use 1...50.")
    }
    let cluster = TestCluster(configure, prepare)
    return try await withThrowingTaskGroup(of: Void.self) { group in
        defer { cluster.killAll() }
        group.addTask { await cluster.run() }
        // The first peer must be listening before the others can discover it.
        _ = try await cluster.add(1)
        if count > 1 {
            _ = try await cluster.add(count - 1)
        }
        try await cluster.settle()
        return try await body(cluster)
    }
}

/// A cluster of peers in the test's process. Create one with ``withTestCluster(_:configure:prepare:_:)``.
///
/// A call that changes the membership waits for the cluster to settle, as ``settle()`` does. This usually takes less than a second. It
/// takes a few seconds if the peers have to detect an unresponsive member.
public final class TestCluster: Sendable {
    private static let pollInterval = Duration.milliseconds(2)

    struct State {
        var members: [TestMember] = []
        /// The IDs of the peers that were stopped or killed.
        var removedIDs: Set<String> = []
        /// The partition that each member is in. A member without an entry is in partition 0.
        var partitions: [ObjectIdentifier: Int] = [:]  // Never iterated, so its order does not matter.
        var lastPartitionID = 0
        var startedCount = 0
    }

    /// A clock that advances the time of all peers, so that tests can expire values without waiting. Time also passes normally. Advancing
    /// the clock does not affect the timeouts between peers.
    public let clock = ManualClock()

    let state = Lock(State())
    private let configure: @Sendable (inout CachePeerConfiguration) -> Void
    private let prepare: @Sendable (CachePeer) -> Void
    private let newMembers: AsyncStream<TestMember>
    private let newMembersContinuation: AsyncStream<TestMember>.Continuation

    fileprivate init(
        _ configure: @escaping @Sendable (inout CachePeerConfiguration) -> Void,
        _ prepare: @escaping @Sendable (CachePeer) -> Void
    ) {
        self.configure = configure
        self.prepare = prepare
        (newMembers, newMembersContinuation) = AsyncStream.makeStream()
    }

    /// The peers that have not been stopped or killed, in the order in which they were added.
    public var peers: [CachePeer] { members.map(\.peer) }

    var members: [TestMember] { state.withLock { $0.members } }

    /// Like a platform with health checks, discovery drops a paused peer. The survivor of two peers can then continue.
    private var listedAddresses: [String] { members.filter { !$0.isPaused }.compactMap(\.peer.address) }

    // MARK: Lifetime

    /// Runs each peer in a child task until the cluster ends.
    fileprivate func run() async {
        await withDiscardingTaskGroup { group in
            for await member in newMembers {
                group.addTask { await member.run() }
            }
        }
    }

    fileprivate func killAll() {
        newMembersContinuation.finish()
        for member in members {
            member.beginKill()
        }
    }

    /// Starts `count` new peers and waits until they are listening.
    func add(_ count: Int) async throws -> [TestMember] {
        let added = try (0..<count).map { _ in try makeMember() }
        state.withLock { $0.members += added }
        // Apply the partitions before the new peers start discovery, and again once their addresses are known.
        applyPartitions()
        for member in added {
            newMembersContinuation.yield(member)
        }
        try await wait(for: "the new peers to listen") { added.allSatisfy(\.peer.hasStarted) }
        applyPartitions()
        return added
    }

    private func makeConfiguration() -> CachePeerConfiguration {
        var configuration = CachePeerConfiguration(cluster: "test")
        configuration.memory = .megabytes(16)
        configuration.failureDetection = .fast
        // This cluster's discovery caches nothing, so the delay need only outlast a lease.
        configuration.resumeDelay = .seconds(3)
        // Otherwise, the owners of a cache that follows the build would change whenever the tests do.
        configuration.release = "test"
        configuration.leaveGrace = .milliseconds(20)
        configuration.logger.logLevel = .error

        let number = state.withLock { state in
            state.startedCount += 1
            return state.startedCount
        }
        configuration.identity.name = "peer \(number)"
        configuration.logger[metadataKey: "peer"] = "\(number)"
        configure(&configuration)

        configuration.bind = .init(host: "127.0.0.1", port: 0)
        configuration.advertise = nil
        configuration.discovery = .custom(ClosureDiscovery { [weak self] in self?.listedAddresses ?? [] })
        return configuration
    }

    private func makeMember() throws -> TestMember {
        var configuration = makeConfiguration()
        let eventLoops: any EventLoopGroup = CurrentRuntime.simulated?.makeEventLoop() ?? MultiThreadedEventLoopGroup(numberOfThreads: 1)
        configuration.eventLoopGroup = eventLoops

        let clock = clock
        let clusterClock = ClusterClock(
            wall: { ClusterClock.wallNow + clock.elapsed },
            testClock: TestClock(isFrozen: false) { clock.elapsed }
        )
        do {
            let peer = try CachePeer(configuration: configuration, clock: clusterClock)
            prepare(peer)
            clock.watch(peer.clockAdvanceHandler)
            return TestMember(peer, eventLoops)
        } catch {
            eventLoops.shutdownGracefully { _ in }
            throw error
        }
    }

    private struct ClosureDiscovery: PeerDiscovery {
        let addresses: @Sendable () -> [String]

        func peers() async throws -> [String] {
            addresses()
        }
    }

    // MARK: Waiting

    /// Waits until all peers that can reach each other have the same member list and are ready. Paused peers are ignored, and a minority
    /// need not be ready.
    ///
    /// If a cache is registered while the peers are running, they fetch its values from each other. Until they finish, reads can take tens
    /// of milliseconds longer. Call this method first if that matters.
    /// - Throws: ``TestClusterError`` after 60 s, with the reasons why each peer is not ready.
    public func settle() async throws {
        try await wait(for: "the peers to converge") { state.withLock(\.self).isSettled }
    }

    /// Waits for a condition. Outside the simulation this method polls, because no single signal covers the state of several peers.
    func wait(for expectation: String, _ condition: () -> Bool) async throws {
        let timeout = TimeSpan.seconds(60)
        let deadline = ClusterClock.monotonicNow + timeout
        while !condition() {
            for member in members {
                if let failure = member.failure {
                    throw failure
                }
            }
            guard ClusterClock.monotonicNow < deadline else {
                let states = members.map { "\($0.peer.address ?? $0.peer.id): \($0.peer.readiness.reasons)" }
                throw TestClusterError(description: "Timed out after 60 s waiting for \(expectation). \(states.joined(separator: "; "))")
            }
            if let runtime = CurrentRuntime.simulated {
                try await runtime.waitForProgress()
            } else {
                try await ClusterClock.sleep(for: Self.pollInterval)
            }
        }
    }
}

extension TestCluster.State {
    func partition(of member: TestMember) -> Int {
        partitions[ObjectIdentifier(member)] ?? 0
    }

    fileprivate var isSettled: Bool {
        let running = members.filter { !$0.isPaused }
        let views = running.map { (peer: $0.peer, partition: partition(of: $0), members: $0.peer.membersPresent) }
        return views.allSatisfy { view in
            let isConsistent = views.allSatisfy { other in
                let isListed = view.members.ids.contains(other.peer.id)
                guard view.partition == other.partition else { return !isListed }
                guard isListed || other.peer.isObserver else { return false }
                return view.members.digest == other.members.digest
            }
            let listsOnlyLiveMembers = view.members.ids.isDisjoint(with: removedIDs)
            let isMinority = !partitions.isEmpty && view.peer.isCutOff
            return isConsistent && listsOnlyLiveMembers && (isMinority || view.peer.readiness.isReady)
        }
    }
}
