import Logging
import PeerCacheCore
import PeerCacheProtocol
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTesting

/// A cluster in which one peer has crashed, and a live member withholds the report that the survivors need to take over its keys.
struct WaitingTakeover {
    let survivors: [CachePeer]
    let awaitedAddress: String
    /// Lets the awaited member answer.
    let release: () -> Void

    /// - Parameter prepare: Receives the three peers while the cluster is healthy. The last one will crash.
    static func run(
        logger: Logger = testConfiguration().logger,
        prepare: ([CachePeer]) async throws -> Void = { _ in },
        _ body: (WaitingTakeover) async throws -> Void
    ) async throws {
        @Sendable func configure(_ configuration: inout CachePeerConfiguration) {
            configuration = testConfiguration()
            configuration.logger = logger
        }
        let withholdsReports = Lock(true)
        let script: ScriptedPeer.Script = { kind in
            kind == .slotReport && withholdsReports.withLock(\.self) ? nil : .ok
        }
        try await withTestCluster(3, configure: configure) { cluster in
            try await prepare(cluster.peers)
            try await cluster.settle()
            let survivors = Array(cluster.peers.prefix(2))
            try await ScriptedPeer.join(survivors[0], weight: 0, script: script) { awaited, _ in
                try await eventually("all peers are connected") {
                    cluster.peers.allSatisfy { awaited.connection(to: $0.cluster.me) != nil }
                }
                let member = try #require(survivors[0].cluster.routing.view?.member(awaited.id))
                await cluster.members[2].kill()
                try await eventually("the takeovers are waiting", seconds: 60) {
                    survivors.allSatisfy { $0.engine.replicator.membersAwaitedByTakeover == [awaited.id] }
                }
                let takeover = WaitingTakeover(survivors: survivors, awaitedAddress: member.record.address.description) {
                    withholdsReports.withLock { $0 = false }
                }
                try await body(takeover)
            }
        }
    }
}
