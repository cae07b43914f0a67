import Foundation
import NIOCore
import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTestTraits
import PeerCacheTransport
import PeerCacheWireSamples
import Testing

/// Tests the responses to many requests that arrive in one read.
@Suite(.realTime, .timeLimit(.minutes(2))) struct EarlyFlushTests {
    /// The caller receives the first responses while the last requests are still being handled, and eventually receives all of them.
    @Test func firstResponsesAreFlushedBeforeLastRequest() async throws {
        try await TransportFixture.run { bench in
            let count: UInt64 = 100
            let (peer, _) = try await bench.peer(PeerID(high: 0xF0, low: 2))
            let hasRead = DispatchSemaphore(value: 0)
            let wasInTime = Lock(false)
            bench.handler.onRequest.withLock { handler in
                handler = { id, connection in
                    connection.respond(WireResponse(id: id, status: .ok))
                    if id == count {
                        wasInTime.withLock { $0 = hasRead.wait(timeout: .now() + 10) == .success }
                    }
                }
            }
            var frames = OutboundFrames()
            for id in 1...count {
                var request = WireRequest(kind: .get, cache: UnsafeRawBufferPointer(start: nil, count: 0))
                request.id = id
                frames.append(request)
            }
            let bytes = Array(frames.take(reading: .zero).readableBytesView)
            let box = UncheckedBox(peer)
            let answers = try await RawPeer.blocking {
                var answers: [UInt64] = []
                _ = box.value.write(bytes)
                while answers.count < Int(count), let messages = box.value.read() {
                    for case .response(let response) in messages {
                        answers.append(response.id)
                    }
                    if !answers.isEmpty {
                        hasRead.signal()
                    }
                }
                return answers
            }
            #expect(wasInTime.withLock { $0 })
            #expect(answers == Array(1...count))
            peer.closeBothWays()
        }
    }
}
