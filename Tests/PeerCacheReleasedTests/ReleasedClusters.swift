import PeerCache
import ServiceLifecycle

struct TimeoutError: Error {
    var what: String
}

func eventually(_ what: String, _ condition: () async throws -> Bool) async throws {
    let deadline = ContinuousClock.now + .seconds(60)
    while ContinuousClock.now < deadline {
        if try await condition() {
            return
        }
        try await Task.sleep(for: .milliseconds(5))
    }
    throw TimeoutError(what: what)
}

func shopConfiguration(
    seeds: [String] = [],
    _ configure: (inout CachePeerConfiguration) -> Void = { _ in }
) -> CachePeerConfiguration {
    var configuration = CachePeerConfiguration(cluster: "released")
    configuration.bind = .init(host: "127.0.0.1", port: 0)
    configuration.discovery = seeds.isEmpty ? .none : .peers(seeds)
    configuration.security = .sharedSecret("a secret of the tests, long enough")
    configuration.memory = .megabytes(8)
    configuration.requestTimeout = .seconds(30)  // On a busy machine, a timeout would cause a fallback load and change the counters.
    configuration.leaveGrace = .milliseconds(20)
    configuration.logger.logLevel = .error
    configure(&configuration)
    return configuration
}

/// Runs peers in this process until `body` returns. Each peer uses the earlier ones as seeds.
func withPeers(
    _ count: Int,
    configure: (inout CachePeerConfiguration) -> Void = { _ in },
    _ body: ([CachePeer]) async throws -> Void
) async throws {
    try await withThrowingTaskGroup(of: Void.self) { group in
        defer { group.cancelAll() }
        var peers: [CachePeer] = []
        for _ in 0..<count {
            let peer = try CachePeer(configuration: shopConfiguration(seeds: peers.compactMap(\.address), configure))
            group.addTask { try await peer.run() }
            try await eventually("the peer is listening") { peer.address != nil }
            peers.append(peer)
        }
        try await eventually("all peers are ready") { peers.allSatisfy { $0.readiness.isReady && $0.snapshot().memberCount == count } }
        try await body(peers)
    }
}
