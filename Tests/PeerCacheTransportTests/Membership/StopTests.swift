import Foundation
import NIOCore
import NIOPosix
import PeerCacheCore
import PeerCacheMembership
import PeerCacheTestTraits
import PeerCacheTransport
import PeerCacheWireSamples
import Testing

@Suite(.realTime, .timeLimit(.minutes(1))) struct TransportStopTests {
    /// A stopping peer must announce its departure before it closes its connections. Otherwise, the other peers would conclude that it had
    /// crashed. The order must hold even if the event loop that runs the membership protocol is busy.
    @Test func stopAnnouncesLeftBeforeClosingConnections() async throws {
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 4)
        let id = PeerID(high: 0xF0, low: 1)
        let bench = try await TransportFixture {
            $0.group = group
        } onEvent: { event in
            // Keep the membership protocol's event loop busy while the peer stops.
            if case .joined = event {
                usleep(500_000)
            }
        }
        let (peer, _) = try await bench.peer(id)
        let box = UncheckedBox(peer)
        async let received = RawPeer.blocking { box.value.readAll() }
        await bench.stop()
        let messages = try await received
        let left = messages.firstIndex { message in
            guard case .gossip(.updates(_, let claims)) = message else { return false }
            return claims.contains { $0.id == TransportFixture.id && $0.status == .left }
        }
        #expect(left != nil)
        #expect(messages.last == .goodbye(.leaving))
        try await group.shutdownGracefully()
    }

    /// This misuses NIO on purpose, so it runs in its own process. NIO's complaint in the main process is then always a bug.
    @Test func stopReturnsAndStartThrowsAfterEventLoopShutdown() async {
        await #expect(processExitsWith: .success) {
            unsetenv("SWIFTNIO_STRICT")
            let group = MultiThreadedEventLoopGroup(numberOfThreads: 2)
            let bench = try await TransportFixture { $0.group = group }
            try await group.shutdownGracefully()
            await bench.stop()
            await #expect(throws: EventLoopShutDownError.self) { try await TransportFixture { $0.group = group } }
        }
    }
}
