import Foundation
import NIOCore
import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTestTraits
import PeerCacheTransport
import PeerCacheWireSamples
import Testing

/// Tests a connection that is reset while its last requests are being handled.
@Suite(.realTime, .timeLimit(.minutes(2))) struct ResetWhileReadingTests {
    /// The transport flushes the first responses while it is still handling a frame of requests. That write fails because of the reset, and
    /// NIO then reads the remaining bytes reentrantly.
    @Test func reentrantReadDoesNotCorruptCurrentFrame() async throws {
        try await TransportFixture.run { bench in
            for round in 1...20 as ClosedRange<UInt64> {
                var peer: RawPeer? = try await bench.peer(PeerID(high: 0xF1, low: round)).0
                let isReset = DispatchSemaphore(value: 0)
                let seen = Lock<[UInt64]>([])
                let closed = bench.handler.closed
                bench.handler.onRequest.withLock { handler in
                    handler = { id, connection in
                        let count = seen.withLock { seen in
                            seen.append(id)
                            return seen.count
                        }
                        if count == 1 {
                            _ = isReset.wait(timeout: .now() + 10)
                        }
                        connection.respond(WireResponse(id: id, status: .ok))
                    }
                }
                // The transport's first read is short, so it contains only the first frame. The other frames stay in the socket.
                let frames = (0..<20).map { $0 * 100 + 1...$0 * 100 + 60 as ClosedRange<UInt64> }
                let bytes = frames.flatMap(frame)
                _ = peer?.write(bytes)
                peer?.closeByReset()
                peer = nil
                isReset.signal()
                #expect(try await eventually { bench.handler.closed > closed })
                let ids = seen.withLock { $0 }
                #expect(ids.count >= 32, "round \(round)")
                #expect(ids.elementsEqual(frames.joined().prefix(ids.count)), "round \(round)")
            }
        }
    }

    private func frame(_ ids: ClosedRange<UInt64>) -> [UInt8] {
        var frames = OutboundFrames()
        for id in ids {
            var request = WireRequest(kind: .get, cache: UnsafeRawBufferPointer(start: nil, count: 0))
            request.id = id
            frames.append(request)
        }
        return Array(frames.take(reading: .zero).readableBytesView)
    }
}
