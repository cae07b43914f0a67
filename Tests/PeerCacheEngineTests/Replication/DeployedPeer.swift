import Logging
import PeerCacheCore
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheTestSupport

/// A running peer with a few sessions, and with so many reloadable rows that their transfer takes about a minute.
struct DeployedPeer: Sendable {
    static let sessionCount = 200
    static let rowCount = 400
    static let handOverTimeout = Duration.seconds(5)

    let peer: CachePeer
    let sessions: Cache<Int, String>
    let rows: Cache<Int, String>
    let log: RecordedLog
    private let task: Task<Void, any Error>

    private init(host: String, seeds: [String], configure: (inout CachePeerConfiguration) -> Void) throws {
        let log = RecordedLog()
        var configuration = testConfiguration(seeds: seeds)
        configuration.bind.host = host
        configuration.advertise = .init(host: "127.0.0.1", port: 0)
        configuration.memory = .megabytes(64)
        configuration.transferRate = .bytes(64 << 10)
        configuration.handOverTimeout = Self.handOverTimeout
        configuration.logger = log.logger
        configure(&configuration)
        let peer = try CachePeer(configuration: configuration)
        self.peer = peer
        self.log = log
        sessions = peer.cache("sessions", key: Int.self, value: String.self, options: .cacheOnly())
        rows = peer.cache("rows", key: Int.self, value: String.self) { "row \($0)" }
        task = Task { try await peer.run() }
    }

    /// Call this only in a simulated test, where `host` belongs to the in-memory network.
    static func run(
        host: String = "127.0.0.1",
        joining seed: DeployedPeer? = nil,
        configure: (inout CachePeerConfiguration) -> Void = { _ in },
        _ body: (DeployedPeer) async throws -> Void
    ) async throws {
        let seeds = [seed?.peer.address].compactMap { $0 }
        let deployed = try DeployedPeer(host: host, seeds: seeds, configure: configure)
        defer { deployed.task.cancel() }
        try await eventually("the peer listens") { deployed.peer.address != nil }
        try await body(deployed)
        deployed.task.cancel()
        try await deployed.task.value
    }

    /// Runs `body` with a full peer, and with a joiner that has copied a small part of it.
    static func duringDeploy(_ body: (_ old: DeployedPeer, _ new: DeployedPeer) async throws -> Void) async throws {
        try await run { old in
            try await old.fillSessions()
            let row = String(repeating: "x", count: 10_000)
            for key in 0..<rowCount {
                try await old.rows.set(key, row)
            }
            // A joiner copies ahead only from an established owner.
            try await ClusterClock.sleep(for: .seconds(3))
            try await run(joining: old) { new in
                try await ClusterClock.sleep(for: .seconds(3))
                try await body(old, new)
            }
        }
    }

    func fillSessions() async throws {
        for key in 0..<Self.sessionCount {
            try await sessions.set(key, "user")
        }
    }

    func entryCount(of cache: String) -> Int {
        peer.snapshot().caches[cache]?.entries ?? 0
    }

    func waitUntilReady() async throws {
        try await eventually("the peer is ready") { peer.readiness.isReady && peer.snapshot().slotsUnsettled == 0 }
    }

    func kill() {
        peer.kill()
        task.cancel()
    }
}
