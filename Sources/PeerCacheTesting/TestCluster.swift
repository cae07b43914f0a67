internal import Logging
internal import NIOCore
internal import NIOPosix
public import PeerCache
internal import PeerCacheCore
@_exported public import PeerCacheTestTools
internal import PeerCacheTransport

/// A call to a ``TestCluster`` was invalid, or did not finish in time.
public struct TestClusterError: Error, Sendable, CustomStringConvertible {
    /// What to change, or what each peer says.
    public let description: String
}

/// Runs `body` with a cluster of real peers within this process, and ends them all.
///
/// ```swift
/// try await withTestCluster(3) { cluster in
///     let caches = cluster.peers.map { $0.cache("users", key: Int.self, value: String.self) }
///     try await caches[0].set(1, "Ada")
///     #expect(try await caches[2].get(1) == "Ada")
/// }
/// ```
///
/// They listen at 127.0.0.1, on ports that the kernel chose, and know each other when `body` begins.
/// - Parameters:
///   - count: peers at the start, 1...50.
///   - configure: changes the configuration of each peer, also of those that join later. The cluster itself sets each peer's address,
///     discovery and event loops.
///   - prepare: called with each peer before it runs, to register caches as a program does. If a cache is registered later, the peers first
///     fetch its values from each other: see ``TestCluster/settle()``.
///   - body: uses the peers. They end with it.
/// - Throws: what `body` throws; ``TestClusterError``; `PeerCacheError` of a configuration that is impossible.
public func withTestCluster<Result: Sendable>(
    _ count: Int = 3, configure: @escaping @Sendable (inout CachePeerConfiguration) -> Void = { _ in },
    prepare: @escaping @Sendable (CachePeer) -> Void = { _ in },
    _ body: (TestCluster) async throws -> Result
) async throws -> Result {
    guard 1...50 ~= count else { throw TestClusterError(description: "a cluster of \(count) peers: use 1...50") }
    let cluster = TestCluster(configure, prepare)
    return try await withThrowingTaskGroup(of: Void.self) { group in
        defer { cluster.end() }
        group.addTask { await cluster.run() }
        // The first one must listen before others can look for it.
        _ = try await cluster.add(1)
        if count > 1 { _ = try await cluster.add(count - 1) }
        try await cluster.settle()
        return try await body(cluster)
    }
}

/// Peers of one cluster within the test's process. Made by ``withTestCluster(_:configure:prepare:_:)``.
///
/// A call that changes the members returns when all peers that reach each other agree on the change and are ready. That takes less than a
/// second, or some seconds if the peers must notice that a member has fallen silent.
public final class TestCluster: Sendable {
    struct State {
        var members: [TestMember] = []
        /// Ids of those that were stopped or killed.
        var gone: Set<String> = []
        /// Of a divided network, the part that a member is in; without one: 0.
        var sides: [ObjectIdentifier: Int] = [:]  // looked up, never iterated
        var sidesEver = 0
        var startedEver = 0
    }

    /// Moves the time of all peers: values with a `ttl` expire without a wait. Time also goes on by itself. Moving the clock does not
    /// affect the timeouts between peers.
    public let clock = ManualClock()

    let state = Lock(State())
    private let configure: @Sendable (inout CachePeerConfiguration) -> Void
    private let prepare: @Sendable (CachePeer) -> Void
    private let starts: AsyncStream<TestMember>, starter: AsyncStream<TestMember>.Continuation

    fileprivate init(
        _ configure: @escaping @Sendable (inout CachePeerConfiguration) -> Void, _ prepare: @escaping @Sendable (CachePeer) -> Void
    ) {
        (self.configure, self.prepare) = (configure, prepare)
        (starts, starter) = AsyncStream.makeStream()
    }

    /// Those that were neither stopped nor killed, in the order in which they came.
    public var peers: [CachePeer] { members.map(\.peer) }

    var members: [TestMember] { state.withLock { $0.members } }

    // MARK: Lifetime

    /// Owns the peers' tasks.
    fileprivate func run() async {
        await withDiscardingTaskGroup { group in
            for await member in starts { group.addTask { await member.run() } }
        }
    }

    fileprivate func end() {
        starter.finish()
        for member in members { member.end() }
    }

    /// Returns when the new peers listen.
    func add(_ count: Int) async throws -> [TestMember] {
        let added = try (0..<count).map { _ in try makeMember() }
        state.withLock { $0.members += added }
        // Before they look for others, and once more when these can find them.
        cutLinks()
        for member in added { starter.yield(member) }
        try await wait(for: "the new peers listen") { added.allSatisfy(\.peer.hasStarted) }
        cutLinks()
        return added
    }

    private func makeMember() throws -> TestMember {
        var configuration = CachePeerConfiguration(cluster: "test")
        configuration.memory = .megabytes(16)
        configuration.failureDetection = .fast
        configuration.isolationTimeout = .zero
        configuration.leaveGrace = .milliseconds(20)
        configuration.logger.logLevel = .error
        let number = state.withLock { state in
            state.startedEver += 1
            return state.startedEver
        }
        configuration.identity.name = "peer \(number)"
        configuration.logger[metadataKey: "peer"] = "\(number)"
        configure(&configuration)
        configuration.bind = .init(host: "127.0.0.1", port: 0)
        configuration.advertise = nil
        configuration.discovery = .custom(Addresses { [weak self] in self?.peers.compactMap(\.address) ?? [] })
        let eventLoops: any EventLoopGroup = CurrentRuntime.simulated?.makeEventLoop() ?? MultiThreadedEventLoopGroup(numberOfThreads: 1)
        configuration.eventLoopGroup = eventLoops
        let clock = clock
        let time = ClusterClock(
            wall: { ClusterClock.wallMilliseconds &+ UInt64(clock.nanoseconds / 1_000_000) },
            played: PlayedTime(standsStill: false) { clock.nanoseconds })
        do {
            let peer = try CachePeer(configuration: configuration, clock: time)
            prepare(peer)
            clock.watch(peer.clockWatcher)
            return TestMember(peer, eventLoops)
        } catch {
            eventLoops.shutdownGracefully { _ in }
            throw error
        }
    }

    private struct Addresses: PeerDiscovery {
        let now: @Sendable () -> [String]

        func peers() async throws -> [String] { now() }
    }

    // MARK: Waiting

    /// Waits until all peers that reach each other have the same member list, and are ready. Peers that stand still do not count.
    ///
    /// If a cache is registered while the peers run, they fetch its values from each other. Until they are done, reads may take some tens
    /// of milliseconds longer; if that matters, call this first.
    /// - Throws: ``TestClusterError`` after 60 s, with what the peers say.
    public func settle() async throws { try await wait(for: "the peers agree") { state.withLock(\.self).isSettled } }

    /// Polls on real sockets, because there is no single signal for the state of several peers.
    func wait(for what: String, _ condition: () -> Bool) async throws {
        let deadline = ClusterClock.monotonicNanoseconds &+ 60_000_000_000
        while !condition() {
            for member in members { if let failure = member.failure { throw failure } }
            guard ClusterClock.monotonicNanoseconds < deadline else {
                let states = members.map { "\($0.peer.address ?? $0.peer.id): \($0.peer.readiness.reasons)" }
                throw TestClusterError(description: "not within 60 s: \(what). \(states.joined(separator: "; "))")
            }
            if let runtime = CurrentRuntime.simulated {
                try await runtime.waitForProgress()
            } else {
                try await Task.sleep(for: .milliseconds(2))
            }
        }
    }
}

extension TestCluster.State {
    func side(of member: TestMember) -> Int { sides[ObjectIdentifier(member)] ?? 0 }

    fileprivate var isSettled: Bool {
        let awake = members.filter { !$0.isPaused }.map { (peer: $0.peer, side: side(of: $0), sees: $0.peer.membersPresent) }
        return awake.allSatisfy { one in
            let agrees = awake.allSatisfy { other in
                if one.side != other.side { return !one.sees.ids.contains(other.peer.id) }
                return (other.peer.isObserver || one.sees.ids.contains(other.peer.id)) && one.sees.digest == other.sees.digest
            }
            return agrees && one.sees.ids.isDisjoint(with: gone) && one.peer.readiness.isReady
        }
    }
}
