import PeerCacheCore
import PeerCacheTestTraits
import PeerCacheTesting
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheAdmin
@testable import PeerCacheTestSupport

/// Tests deploys in which the type of an `everywhere` value stays the same, but each release's loader returns another value.
@Suite(.simulated, .timeLimit(.minutes(2))) struct EverywhereReleaseTests {
    private struct VaultUnavailable: Error {}

    private final class Deployment: Sendable {
        struct State {
            /// The release of the peers that start from now on.
            var release = "old"
            var revision = 1
            var isDown = false
            var loadCount = 0
        }

        let state = Lock(State())

        @discardableResult
        func credential(on peer: CachePeer) -> Everywhere<String> {
            let release = peer.configuration.release ?? ""
            return peer.everywhere("credential", initially: "", refreshEvery: .seconds(600)) {
                try self.state.withLock { state in
                    guard !state.isDown else { throw VaultUnavailable() }
                    state.loadCount += 1
                    return "\(release) \(state.revision)"
                }
            }
        }

        func values(in cluster: TestCluster) -> [String] {
            cluster.peers.map { credential(on: $0).value }
        }

        /// Runs a cluster of the old release. The peers that join it are of the new one.
        func run(oldCount: Int, _ body: (TestCluster) async throws -> Void) async throws {
            let configure: @Sendable (inout CachePeerConfiguration) -> Void = { configuration in
                configuration.release = self.state.withLock { $0.release }
            }
            try await withTestCluster(oldCount, configure: configure, prepare: { self.credential(on: $0) }) { cluster in
                state.withLock { $0.release = "new" }
                try await body(cluster)
            }
        }
    }

    private let deployment = Deployment()

    @Test func eachReleaseReadsWhatItsOwnLoaderReturns() async throws {
        try await deployment.run(oldCount: 2) { cluster in
            try await cluster.join()
            #expect(deployment.values(in: cluster) == ["old 1", "old 1", "new 1"])
            for (revision, peer) in zip(2..., cluster.peers) {
                deployment.state.withLock { $0.revision = revision }
                try await deployment.credential(on: peer).reload()
                #expect(deployment.values(in: cluster) == ["old \(revision)", "old \(revision)", "new \(revision)"])
            }
            let loadCount = deployment.state.withLock { $0.loadCount }
            try await ClusterClock.sleep(for: .seconds(20))
            #expect(deployment.state.withLock { $0.loadCount } == loadCount, "the releases do not keep reloading each other's values")
        }
    }

    @Test func rollbackRestoresTheOldReleasesValue() async throws {
        try await deployment.run(oldCount: 1) { cluster in
            let new = try await cluster.join()
            try await deployment.credential(on: new).reload()
            try await cluster.stop(new)
            #expect(deployment.values(in: cluster) == ["old 1"])
        }
    }

    @Test func valueOfTheNewReleaseReachesNewcomersWhileTheLoaderFails() async throws {
        try await deployment.run(oldCount: 1) { cluster in
            try await cluster.join()
            try await cluster.stop(cluster.peers[0])
            try await ClusterClock.sleep(for: .seconds(5))
            deployment.state.withLock { $0.isDown = true }
            try await cluster.join()
            #expect(deployment.values(in: cluster) == ["new 1", "new 1"])
        }
    }

    @Test func newcomerGetsItsOwnReleasesValueBesideAnotherReleaseWhileTheLoaderFails() async throws {
        try await deployment.run(oldCount: 1) { cluster in
            try await cluster.join()
            deployment.state.withLock { $0.isDown = true }
            try await cluster.join()
            #expect(deployment.values(in: cluster) == ["old 1", "new 1", "new 1"])

            deployment.state.withLock { $0 = Deployment.State(revision: 2) }
            try await deployment.credential(on: cluster.peers[0]).reload()
            #expect(deployment.values(in: cluster) == ["old 2", "new 2", "new 2"])
        }
    }

    @Test(arguments: [1, 3]) func deployThatChangesOnlyTheConfigurationReplacesTheValue(count: Int) async throws {
        let environment = Lock("old secret")
        let register = { @Sendable (peer: CachePeer) in
            let secret = environment.withLock { $0 }
            // A repeated registration keeps the first loader.
            return peer.everywhere("credential", initially: "", refreshEvery: .seconds(600)) { secret }
        }
        try await withTestCluster(count, prepare: { _ = register($0) }) { cluster in
            environment.withLock { $0 = "new secret" }
            for old in cluster.peers {
                try await cluster.join()
                try await cluster.stop(old)
            }
            try await ClusterClock.sleep(for: .seconds(3))
            let values = cluster.peers.map { register($0).value }
            #expect(values == Array(repeating: "new secret", count: count))
        }
    }

    @Test func adminPageShowsNamesAndAges() async throws {
        try await deployment.run(oldCount: 2) { cluster in
            _ = cluster.peers[1].everywhere("flags", initially: 0, refreshEvery: .seconds(600)) { throw VaultUnavailable() }
            try await ClusterClock.sleep(for: .seconds(130))
            let html = AdminPage(await cluster.peers[0].clusterStatus(), now: "").overview.text
            let page = html.replacing("</td>", with: "|").replacing(/<[^>]*>/, with: "").replacing("\u{A0}", with: " ")
            #expect(page.contains("credential|2 min|0|"))
            #expect(page.contains("flags|\(NumberFormat.unknown)|1|"))
        }
    }
}
