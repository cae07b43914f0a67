import Logging
import PeerCache
import PeerCacheRedis
import Testing

/// The error that `eventually` throws if its condition does not become true in time.
struct TimeoutError: Error, CustomStringConvertible {
    let description: String
}

/// Polls until the condition is true. The timeout only keeps a failing test from hanging and is not part of the assertion.
func eventually(_ what: String, seconds: Int = 20, _ condition: () async throws -> Bool) async throws {
    let deadline = ContinuousClock.now + .seconds(seconds)
    while ContinuousClock.now < deadline {
        if try await condition() {
            return
        }
        try await Task.sleep(for: .milliseconds(5))
    }
    throw TimeoutError(description: "\(what): not within \(seconds) s")
}

/// Creates a peer and its Redis port. The caller must run both.
func makeNode(
    joining seed: CachePeer?,
    connectionsMax: Int = 100,
    options: CacheOptions? = nil,
    configure: (inout CachePeerConfiguration) -> Void = { _ in }
) throws -> (peer: CachePeer, port: RedisPort) {
    var configuration = CachePeerConfiguration(cluster: "redis")
    configuration.bind.port = 0
    configuration.discovery = seed?.address.map { .peers([$0]) } ?? .none
    configuration.memory = .megabytes(16)
    configuration.leaveGrace = .milliseconds(20)
    configuration.logger.logLevel = .error
    if options == .strict {
        configuration.minimumPeers = 2
    }
    configure(&configuration)
    let peer = try CachePeer(configuration: configuration)
    let databases = ["zero", "one"].map { RedisPort.Database(cache: $0, options: options) }
    return (peer, try RedisPort(peer, port: 0, databases: databases, connectionsMax: connectionsMax))
}

/// Runs `body` with an in-process cluster of `count` peers, each of which has a Redis port.
func withPorts(
    _ count: Int,
    connectionsMax: Int = 100,
    options: CacheOptions? = nil,
    configure: @escaping (inout CachePeerConfiguration) -> Void = { _ in },
    _ body: ([CachePeer], [RedisPort]) async throws -> Void
) async throws {
    try await withThrowingTaskGroup(of: Void.self) { group in
        var peers: [CachePeer] = []
        var ports: [RedisPort] = []
        defer { group.cancelAll() }
        for _ in 0..<count {
            let (peer, port) = try makeNode(joining: peers.first, connectionsMax: connectionsMax, options: options, configure: configure)
            group.addTask { try await peer.run() }
            group.addTask { try await port.run() }
            try await eventually("the peer and the Redis port are listening") { peer.address != nil && port.address != nil }
            peers.append(peer)
            ports.append(port)
        }
        let started = peers
        try await eventually("all peers are ready") {
            started.allSatisfy { $0.snapshot().memberCount == count && $0.readiness.isReady }
                && Set(started.map { $0.snapshot().placementDigest }).count == 1
        }
        try await body(peers, ports)
    }
}

/// Runs `count` clients concurrently, distributed evenly over the ports.
func withClients(_ count: Int, of ports: [RedisPort], _ body: @escaping @Sendable (Int, RespClient) async throws -> Void) async throws {
    try await withThrowingTaskGroup(of: Void.self) { group in
        for number in 0..<count {
            group.addTask { try await RespClient.connected(to: ports[number % ports.count].address) { try await body(number, $0) } }
        }
        try await group.waitForAll()
    }
}
