import PeerCacheCore
import PeerCacheMembership
import PeerCacheTestTraits
import PeerCacheTransport
import Testing

@Suite(.realTime, .timeLimit(.minutes(2))) struct ProtocolVersionTests {
    /// The versions that 0.7.0 offers, and those of this build.
    private static let offers: [ClosedRange<UInt16>] = [1...4, MemberRecord.supportedVersions]

    @Test(arguments: offers, offers)
    func supportedVersionsConnect(dialerVersions: ClosedRange<UInt16>, listenerVersions: ClosedRange<UInt16>) async throws {
        let listenerID = PeerID(high: 1, low: 1)
        let dialerID = PeerID(high: 2, low: 2)
        let listener = try await start(listenerID, versions: listenerVersions, seeds: [])
        let dialer = try await start(dialerID, versions: dialerVersions, seeds: [listener.address])
        let isDialerConnected = try await eventually { dialer.transport.directory.connection(to: listenerID) != nil }
        let isListenerConnected = try await eventually { listener.transport.directory.connection(to: dialerID) != nil }
        #expect(isDialerConnected)
        #expect(isListenerConnected)
        await dialer.stop()
        await listener.stop()
    }

    private func start(_ id: PeerID, versions: ClosedRange<UInt16>, seeds: [PeerAddress]) async throws -> TransportFixture {
        let handshake = try HandshakeConfiguration(cluster: "bench", security: .insecure, me: id, versions: versions)
        return try await TransportFixture(
            id,
            configure: { configuration in
                configuration.handshake = handshake
                configuration.discovery = { seeds }
            }
        )
    }
}
