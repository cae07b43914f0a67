import Foundation
import NIOCore
import PeerCacheCore
import PeerCacheMembership
import PeerCacheProtocol
import PeerCacheStore
import PeerCacheTestTraits
import PeerCacheTransport
import PeerCacheWireSamples
import Testing

/// Tests encrypted connections on real sockets (handshake.md, "Frames").
@Suite(.realTime, .timeLimit(.minutes(2))) struct EncryptedConnectionTests {
    private let id = PeerID(high: 0xF4, low: 1)

    private static func handshake(
        of id: PeerID,
        firstFrame: UInt64 = 0
    ) -> HandshakeConfiguration {
        var configuration = Fixture.configuration(id, cluster: "bench", versions: 1...1, ciphers: .aes256GCM)
        configuration.firstFrame = firstFrame
        return configuration
    }

    private func run(_ body: (TransportFixture) async throws -> Void) async throws {
        let bench = try await TransportFixture {
            $0.handshake = Self.handshake(of: TransportFixture.id)
            $0.limits.goodbyeTimeout = .seconds(20)
        }
        do {
            try await body(bench)
        } catch {
            await bench.stop()
            throw error
        }
        await bench.stop()
    }

    /// Returns a raw peer that has completed the handshake, or `nil` if it was rejected.
    private func peer(
        _ bench: TransportFixture,
        windowBytes: CInt = 0
    ) async throws -> UncheckedBox<
        RawPeer
    >? {
        let id = id
        let port = bench.port
        let settings = bench.settings
        return try await RawPeer.blocking {
            let peer = try RawPeer(port: port, windowBytes: windowBytes)
            return peer.dialHandshake(as: id, Self.handshake(of: id), settings) == nil ? nil : UncheckedBox(peer)
        }
    }

    private static func contains(_ bytes: [UInt8], _ text: String) -> Bool {
        Data(bytes).range(of: Data(text.utf8)) != nil
    }

    // MARK: Confidentiality

    /// Covers every way of writing to the socket: the hello, direct writes (both complete and partial), gossip, chunks and the goodbye. The
    /// test also shows that frames are sent in the order of their numbers, because the peer could not decrypt them otherwise.
    @Test func allOutboundTrafficIsEncrypted() async throws {
        try await run { bench in
            let peer = try #require(try await peer(bench, windowBytes: 65_536))
            let connection = try await bench.connection(to: id)
            #expect(!connection.isPlain)
            #expect(bench.transport.directory.plainCount == 0)
            let marker = "nobody may read this"
            let calls = 100
            let small = Array(String(repeating: marker, count: 750).utf8)
            let large = Array(String(repeating: marker, count: 40_000).utf8)
            let answered = Lock(0)
            // The peer responds without reading the requests. The responses keep the number of calls in flight low, so direct writes stay
            // enabled. The unread requests eventually fill the socket in the middle of a direct write.
            for _ in 0..<calls {
                let before = answered.withLock { $0 }
                var sent: UInt64 = 0
                connection.call(
                    now: ClusterClock.monotonicNow,
                    deadline: .distantFuture,
                    completion: {
                        if $0.error == nil {
                            answered.withLock { $0 += 1 }
                        }
                    }
                ) { id, frames in
                    sent = id
                    small.withUnsafeBytes { value in
                        var request = WireRequest(kind: .set, cache: UnsafeRawBufferPointer(start: nil, count: 0))
                        request.id = id
                        request.value = value
                        frames.append(request)
                    }
                }
                let answer = [OwnedMessage.response(OwnedResponse(id: sent, status: .ok))]
                #expect(try await RawPeer.blocking { peer.value.sendFrame(answer) })
                #expect(try await eventually { answered.withLock { $0 } > before })
            }
            for sequence in 1...20 as ClosedRange<UInt64> {
                connection.post(.ping(sequence: 1000 + sequence, placement: 0, updates: []))
            }
            let isPosted = connection.post(large: ByteBuffer(bytes: large)) { id, frames in
                var request = WireRequest(kind: .replicate, cache: UnsafeRawBufferPointer(start: nil, count: 0))
                request.id = id
                request.chunkedBytes = UInt64(large.count)
                frames.append(request)
            }
            #expect(isPosted)
            let received = try await RawPeer.blocking {
                var received = (calls: 0, pings: 0, chunkBytes: 0)
                while received.chunkBytes < large.count, let messages = peer.value.read() {
                    for message in messages {
                        switch message {
                        case .request(let request) where request.kind == .set:
                            received.calls += request.value == small ? 1 : 0
                        case .gossip(.ping(1001...1020, _, _)):
                            received.pings += 1
                        case .chunk(_, _, let bytes):
                            received.chunkBytes += bytes.count
                            _ = peer.value.sendFrame([.chunksAcknowledged(chunks: 1)])
                        default:
                            break
                        }
                    }
                }
                return received
            }
            #expect(received.calls == calls)
            #expect(received.pings == 20)
            #expect(received.chunkBytes == large.count)
            connection.close(.idle)
            let last = try await RawPeer.blocking { peer.value.readAll() }
            #expect(last.last == .goodbye(.idle))
            #expect(peer.value.recorded.count > calls * small.count + large.count)
            #expect(!Self.contains(peer.value.recorded, marker))
            #expect(!Self.contains(peer.value.recorded, "127.0.0.1"))
        }
    }

    /// The keys are wiped when the last reference is released, so nothing may retain them.
    @Test func keysAreReleasedWhenConnectionCloses() async throws {
        try await run { bench in
            var peer = try await peer(bench)
            // The assignment is a separate statement to avoid a "never mutated" warning in newer compilers. `weak let` would avoid the
            // warning too, but Swift 6.2 does not support it.
            weak var sealer: FrameSealer?
            sealer = try await bench.connection(to: id).sealer
            #expect(peer != nil)
            #expect(sealer != nil)
            peer = nil
            #expect(try await eventually { sealer == nil })
        }
    }

    // MARK: Tampered frames

    enum Attack: CaseIterable, Sendable {
        case changed
        case lost
        case repeated
        case swapped
        case reflected
        case plain
        case empty
    }

    @Test(arguments: Attack.allCases) func tamperedFrameClosesConnection(attack: Attack) async throws {
        try await run { bench in
            let peer = try #require(try await peer(bench))
            let connection = try await bench.connection(to: id)
            let isCut = try await RawPeer.blocking {
                let peer = peer.value
                let request = [OwnedMessage.request(OwnedRequest(kind: .readClock))]
                // Record the transport's first frame, so that the test can send it back to the transport.
                while peer.recorded.isEmpty {
                    _ = peer.read()
                }
                let first = peer.frame(of: request)
                let second = peer.frame(of: request)
                let third = peer.frame(of: request)
                let bytes: [UInt8] =
                    switch attack {
                    case .changed:
                        first + second.flipping(bit: 100) + third
                    case .lost:
                        first + third
                    case .repeated:
                        first + first + second
                    case .swapped:
                        first + third + second
                    case .reflected:
                        first + peer.recorded
                    case .plain:
                        first + SampleFrame.bytes(of: request)
                    case .empty:
                        first + [0, 0, 0, 0]
                    }
                return peer.write(bytes) && peer.readAll().last == .goodbye(.protocolError)
            }
            #expect(isCut)
            #expect(bench.handler.requests == 1)
            #expect(bench.transport.counts.framesRefused == 1)
            #expect(try await eventually { connection.requestsInFlight == 0 })
            #expect(try await eventually { bench.transport.directory.connection(to: id) == nil })
        }
    }
}
