import Logging
import NIOCore
import NIOPosix
import PeerCacheCore
import PeerCacheMembership
import PeerCacheProtocol
import Testing

@testable import PeerCacheTransport
import PeerCacheTestTraits

@Suite(.realTime) struct AdvertisedAddressTests {
    /// On many hosts, "localhost" resolves to its IPv6 address first.
    @Test func ipv4ListenerAdvertisesIPv4Address() async throws {
        let unknown = PeerAddress(host: "0.0.0.0", port: 0)
        var configuration = TransportConfiguration(
            handshake: try TransportFixture.handshake(of: TransportFixture.id),
            settings: SettingsFingerprint(hashKey: 7),
            bind: unknown,
            record: MemberRecord(id: TransportFixture.id, address: unknown),
            group: MultiThreadedEventLoopGroup.singleton,
            logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        )
        configuration.discovery = { ["::1", "127.0.0.1"].map { PeerAddress(host: $0, port: 7600) } }
        // The transport is never started, so it neither listens nor dials.
        let transport = PeerTransport(
            configuration,
            clock: ClusterClock(),
            directory: ConnectionDirectory(),
            requestHandler: RequestCounter()
        )
        let address = await transport.advertisedAddress(listeningAt: try SocketAddress(ipAddress: "0.0.0.0", port: 7600))
        #expect(address == PeerAddress(host: "127.0.0.1", port: 7600))
    }
}
