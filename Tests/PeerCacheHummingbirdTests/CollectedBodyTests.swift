#if Hummingbird
import Hummingbird
import NIOCore
import PeerCacheCore
import PeerCacheTestTraits
import PeerCacheTransport
import Testing

@testable import PeerCacheHummingbird

@Suite(.simulated, .timeLimit(.minutes(2))) struct CollectedBodyTests {
    @Test func endlessBodyIsSuspendedAtTheLimitAndCancelledWithItsResponse() async throws {
        let writes = Lock(0)
        let hasEnded = Lock(false)
        let body = ResponseBody { writer in
            defer { hasEnded.withLock { $0 = true } }
            while true {
                writes.withLock { $0 += 1 }
                try await writer.write(ByteBuffer(string: "x"))
            }
        }
        do {
            let collected = try await CollectedBody(body, bytesMax: 10)
            try await ClusterClock.sleep(for: .seconds(1))
            #expect(writes.withLock { $0 } == 11)
            withExtendedLifetime(collected) {}
        }
        try await ClusterClock.sleep(for: .seconds(1))
        #expect(hasEnded.withLock { $0 })
    }
}
#endif
