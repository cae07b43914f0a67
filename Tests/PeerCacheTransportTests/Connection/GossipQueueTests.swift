import NIOCore
import PeerCacheCore
import PeerCacheMembership
import PeerCacheProtocol
import PeerCacheTestTraits
import PeerCacheTransport
import PeerCacheWireSamples
import Testing

/// Tests how long gossip waits on a connection that is saturated with values. The tests count the bytes that the receiver has to read
/// before the gossip arrives, because the delay is proportional to that count.
@Suite(.realTime, .serialized, .timeLimit(.minutes(2))) struct GossipQueueTests {
    private let id = PeerID(high: 0xF0, low: 1)

    private static let limits: @Sendable (inout ConnectionLimits) -> Void = {
        $0.outboundBytesMax = 256 << 20
        $0.largeBytesMax = 256 << 20
        $0.writeTimeout = .seconds(1000)
    }

    private func send(_ count: Int, valuesOf bytes: Int, on connection: PeerConnection) {
        let value = ByteBuffer(repeating: 1, count: bytes)
        let isLarge = bytes > WireLimits.chunkBytes
        for _ in 0..<count {
            let isSent = connection.post(large: isLarge ? value : nil) { id, frames in
                var request = WireRequest(kind: .replicate, cache: UnsafeRawBufferPointer(start: nil, count: 0))
                request.id = id
                value.withUnsafeReadableBytes {
                    if isLarge {
                        request.chunkedBytes = UInt64(bytes)
                    } else {
                        request.value = $0
                    }
                    frames.append(request)
                }
            }
            #expect(isSent)
        }
    }

    @Test(arguments: [1 << 20, 100_000]) func pingOvertakesQueuedValues(bytes: Int) async throws {
        try await TransportFixture.run(limits: Self.limits) { bench in
            let (peer, connection) = try await bench.peer(id, windowBytes: 64 << 10)
            send(64 << 20 / bytes, valuesOf: bytes, on: connection)
            // Chunks are limited by the window, so only small values fill the socket.
            if bytes <= WireLimits.chunkBytes {
                #expect(try await eventually { connection.isStalled })
            }
            connection.post(.ping(sequence: 77, placement: 0, updates: []))
            let box = UncheckedBox(peer)
            let ahead = try await RawPeer.blocking {
                box.value.bytes {
                    if case .gossip(.ping(77, _, _)) = $0 {
                        true
                    } else {
                        false
                    }
                }
            }
            print("bytes ahead of a ping behind 64 MiB in values of \(bytes) bytes: \(ahead ?? -1)")
            #expect((ahead ?? .max) < 1536 << 10)
            peer.closeBothWays()
        }
    }

    /// Large values do not count towards the limit for small items.
    @Test func smallItemsAreAcceptedWhenLargeBudgetIsFull() async throws {
        try await TransportFixture.run(limits: {
            $0.largeBytesMax = 4 << 20
            $0.writeTimeout = .seconds(1000)
        }) { bench in
            let (peer, connection) = try await bench.peer(id, windowBytes: 64 << 10)
            // Post values until one is rejected. The number that fits varies, because the socket may already have taken some of the data.
            var isFull = false
            for _ in 0..<12 where !isFull {
                isFull = !connection.post(large: ByteBuffer(repeating: 1, count: 1 << 20)) { id, frames in
                    var request = WireRequest(kind: .replicate, cache: UnsafeRawBufferPointer(start: nil, count: 0))
                    request.id = id
                    request.chunkedBytes = 1 << 20
                    frames.append(request)
                }
            }
            #expect(isFull)
            send(1, valuesOf: 100, on: connection)
            #expect(connection.post(.ping(sequence: 77, placement: 0, updates: [])) == 0)
            peer.closeBothWays()
        }
    }

    /// The gossip queue is bounded, and the newest messages are the most useful.
    @Test func stalledConnectionDropsOldestGossip() async throws {
        try await TransportFixture.run(limits: Self.limits) { bench in
            let (peer, connection) = try await bench.peer(id, windowBytes: 64 << 10)
            send(640, valuesOf: 100_000, on: connection)
            #expect(try await eventually { connection.isStalled })
            let record = MemberRecord(id: PeerID(high: 9, low: 9), address: PeerAddress(host: "127.0.0.1", port: 9))
            let claims = Array(repeating: MemberUpdate(Member(record, status: .alive), withRecord: true), count: 100)
            var dropped = 0
            for sequence in 1...100 {
                dropped += connection.post(.ping(sequence: UInt64(sequence), placement: 0, updates: claims))
            }
            #expect(dropped > 50)
            let box = UncheckedBox(peer)
            let received = try await RawPeer.blocking {
                var sequences: [UInt64] = []
                while sequences.last != 100, let messages = box.value.read() {
                    for case .gossip(.ping(let sequence, _, _)) in messages {
                        sequences.append(sequence)
                    }
                }
                return sequences
            }
            // The dropped messages may include the transport's own gossip.
            #expect((1...50).contains(received.count))
            #expect(received == (0..<received.count).map { UInt64(101 - received.count + $0) })
            peer.closeBothWays()
        }
    }
}
