import Logging
import NIOCore
import NIOPosix
import PeerCache
import PeerCacheCore
import PeerCacheTesting
import PeerCacheTransport
import ServiceLifecycle
import Testing

/// The error that `eventually` throws when its condition does not become true in time.
struct ConditionTimeoutError: Error, CustomStringConvertible {
    let description: String
}

/// Waits until the condition is true, and throws if that takes longer than `seconds`. The limit only keeps a failing test from hanging.
///
/// A simulated test uses virtual time, and checks the condition whenever the peers have made progress. A real-time test polls the
/// condition.
func eventually(_ what: String, seconds: Int = 20, _ condition: () async throws -> Bool) async throws {
    let deadline = ClusterClock.monotonicNow + .seconds(Int64(seconds))
    while ClusterClock.monotonicNow < deadline {
        if try await condition() {
            return
        }
        if let runtime = CurrentRuntime.simulated {
            try await runtime.waitForProgress()
        } else {
            try await ClusterClock.sleep(for: .milliseconds(5))
        }
    }
    throw ConditionTimeoutError(description: "Timed out after \(seconds) s waiting for: \(what)")
}

/// Calls `withTestCluster` with the settings of `testConfiguration()`. A peer that the test starts separately with those settings can then
/// join the cluster.
func withCluster<Result: Sendable>(
    of count: Int,
    configure: @escaping @Sendable (inout CachePeerConfiguration) -> Void = { _ in },
    _ body: ([CachePeer]) async throws -> Result
) async throws -> Result {
    try await withTestCluster(count, configure: { $0 = testConfiguration(configure) }) { try await body($0.peers) }
}

/// Returns an in-memory event loop in a simulated test, and NIO's shared event loops otherwise.
func testEventLoopGroup() -> any EventLoopGroup {
    CurrentRuntime.simulated?.makeEventLoop() ?? MultiThreadedEventLoopGroup.singleton
}

/// Runs a peer until `body` ends, then shuts it down gracefully and waits for that.
func withGracefulShutdown(_ peer: CachePeer, _ body: () async throws -> Void) async throws {
    let services = ServiceGroup(services: [peer], logger: testConfiguration().logger)
    try await withThrowingTaskGroup(of: Void.self) { group in
        group.addTask { try await services.run() }
        do {
            try await body()
        } catch {
            group.cancelAll()
            throw error
        }
        await services.triggerGracefulShutdown()
        try await group.waitForAll()
    }
}

func testConfiguration(
    seeds: [String] = [],
    cluster: String = "test",
    _ configure: (inout CachePeerConfiguration) -> Void = { _ in }
) -> CachePeerConfiguration {
    var configuration = CachePeerConfiguration(cluster: cluster)
    configuration.bind = .init(host: "127.0.0.1", port: 0)
    configuration.discovery = seeds.isEmpty ? .none : .peers(seeds)
    configuration.security = .sharedSecret("a secret of the tests, long enough")
    configuration.eventLoopGroup = testEventLoopGroup()
    configuration.memory = .megabytes(16)
    configuration.release = "test"
    configuration.leaveGrace = .milliseconds(20)
    configuration.logger.logLevel = .error
    configure(&configuration)
    return configuration
}

extension Cache where Value: Equatable {
    /// Reads `key` and expects the result to equal `value`.
    func expect(_ key: Key, _ value: Value?, sourceLocation: SourceLocation = #_sourceLocation) async throws {
        let found = try await get(key)
        #expect(found == value, "key \(key)", sourceLocation: sourceLocation)
    }
}

/// Expects `body` to throw a `PeerCacheError` with the given code, and returns the error.
@discardableResult
func expectError(
    _ code: PeerCacheError.Code,
    sourceLocation: SourceLocation = #_sourceLocation,
    _ body: () async throws -> Void
) async throws -> PeerCacheError? {
    do {
        try await body()
        Issue.record("expected \(code), but no error was thrown", sourceLocation: sourceLocation)
    } catch let error as PeerCacheError {
        #expect(error.code == code, "\(error)", sourceLocation: sourceLocation)
        return error
    }
    return nil
}

/// Runs one peer while `body` runs.
func withRunningPeer(_ configuration: CachePeerConfiguration, _ body: (CachePeer) async throws -> Void) async throws {
    let peer = try CachePeer(configuration: configuration)
    try await withThrowingTaskGroup(of: Void.self) { group in
        defer { group.cancelAll() }
        group.addTask { try await peer.run() }
        try await eventually("peer listens") { peer.address != nil }
        try await body(peer)
    }
}
