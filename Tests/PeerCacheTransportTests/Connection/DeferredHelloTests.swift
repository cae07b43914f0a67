import PeerCacheCore
import PeerCacheMembership
import PeerCacheTestTraits
import PeerCacheTransport
import Testing

/// Version 0.4.0 offers only version 1 in the handshake, so the current version defers its hello frame.
@Suite(.realTime, .timeLimit(.minutes(2))) struct DeferredHelloTests {
    @Test(arguments: [UInt16(1), MemberRecord.currentVersion], [UInt16(1), MemberRecord.currentVersion])
    func supportedVersionsConnect(dialerVersion: UInt16, listenerVersion: UInt16) async throws {
        let listenerID = PeerID(high: 1, low: 1)
        let dialerID = PeerID(high: 2, low: 2)
        let listener = try await start(listenerID, version: listenerVersion, seeds: [])
        let dialer = try await start(dialerID, version: dialerVersion, seeds: [listener.address])
        let isDialerConnected = try await eventually { dialer.transport.directory.connection(to: listenerID) != nil }
        let isListenerConnected = try await eventually { listener.transport.directory.connection(to: dialerID) != nil }
        #expect(isDialerConnected)
        #expect(isListenerConnected)
        await dialer.stop()
        await listener.stop()
    }

    private func start(_ id: PeerID, version: UInt16, seeds: [PeerAddress]) async throws -> TransportFixture {
        let handshake = try HandshakeConfiguration(cluster: "bench", security: .insecure, me: id, versions: 1...version)
        return try await TransportFixture(
            id,
            configure: { configuration in
                configuration.handshake = handshake
                configuration.discovery = { seeds }
            }
        )
    }
}
