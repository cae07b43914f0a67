import NIOCore
import PeerCacheCore
import PeerCacheMembership
import PeerCacheProtocol
import PeerCacheTestTraits
import PeerCacheTransport
import PeerCacheWireSamples
import Testing

/// Tests connections that the transport closes deliberately.
@Suite(.realTime, .timeLimit(.minutes(2))) struct GoodbyeTests {
    private let id = PeerID(high: 0xF0, low: 1)
    private static let malformed = SampleFrame.framed([0xFF, 0xFF, 0xFF])

    @Test func malformedFrameClosesConnectionWithGoodbye() async throws {
        try await TransportFixture.run { bench in
            let (peer, _) = try await bench.peer(id)
            let box = UncheckedBox(peer)
            let messages = try await RawPeer.blocking {
                _ = box.value.write(Self.malformed)
                return box.value.readAll()
            }
            #expect(messages.contains(.goodbye(.protocolError)), "\(messages)")
            #expect(bench.transport.counts.framesRefused == 1)
            #expect(bench.transport.directory.connection(to: id) == nil)
        }
    }

    /// Reconnecting immediately would only repeat the error.
    @Test func peerSendingMalformedFramesIsRedialledWithBackoff() async throws {
        let listener = UncheckedBox(try RawListener())
        let seed = listener.value.address
        let id = id
        let bench = try await TransportFixture {
            $0.discovery = { [seed] }
            $0.gossip.freshDialsMax = 0  // Prevents probes from dialling.
        }
        let settings = bench.settings
        let handshake = try TransportFixture.handshake(of: id)
        let accepted = Lock(0)
        async let serving: Void = RawPeer.blocking {
            while let peer = listener.value.accept() {
                accepted.withLock { $0 += 1 }
                _ = peer.acceptHandshake(as: id, port: seed.port, handshake, settings) && peer.write(Self.malformed)
                _ = peer.readAll()
            }
        }
        #expect(try await eventually { bench.transport.counts.framesRefused >= 1 })
        try await Task.sleep(for: .milliseconds(700))
        // The test waits less than a second. With backoff, it takes 15 s to make five connections.
        #expect(accepted.withLock { $0 } <= 5)
        listener.value.stop()
        await bench.stop()
        try await serving
    }

    /// Closing a connection must fail its requests and release its file descriptor promptly, even if the peer is not reading.
    @Test(arguments: [Goodbye.replaced, .idle]) func closeCompletesEvenIfPeerDoesNotRead(goodbye: Goodbye) async throws {
        let limits: (inout ConnectionLimits) -> Void = {
            $0.writeTimeout = .seconds(1000)
            $0.goodbyeTimeout = .milliseconds(200)
        }
        try await TransportFixture.run(limits: limits) { bench in
            let (peer, connection) = try await bench.peer(id)
            let value = ByteBuffer(repeating: 1, count: 12 << 20)
            async let call = connection.call(deadline: .distantFuture, large: value) { id, frames in
                var request = WireRequest(kind: .set, cache: UnsafeRawBufferPointer(start: nil, count: 0))
                request.id = id
                request.chunkedBytes = UInt64(value.readableBytes)
                frames.append(request)
            }
            #expect(try await eventually { connection.requestsInFlight == 1 })
            connection.close(goodbye)
            #expect(try await eventually { bench.handler.closed == 1 })
            // Make sure that the test ends even if the connection was not closed.
            peer.closeBothWays()
            #expect(await call.error == .closed)
        }
    }
}
