import PeerCacheTestTraits
import Testing

@testable import PeerCache
@testable import PeerCacheTestSupport

@Suite(.simulated, .timeLimit(.minutes(1))) struct MissingVariablesTests {
    @Test func installedReleaseWithoutVariablesRefusesToStart() async throws {
        var configuration = CachePeerConfiguration(cluster: "shop")
        configuration.useDevelopmentAddresses(in: DevelopmentScope(user: 1, executable: "/srv/shop/web", isReleaseBuild: true))
        configuration.eventLoopGroup = testEventLoopGroup()
        let peer = try CachePeer(configuration: configuration)
        try await expectError(.invalidConfiguration) { try await peer.start() }
        await peer.stop()
    }
}
