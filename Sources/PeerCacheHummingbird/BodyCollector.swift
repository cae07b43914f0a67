#if Hummingbird
internal import HTTPTypes
internal import Hummingbird
internal import NIOCore
internal import PeerCacheCore

/// Buffers a response body in memory so that it can be cached. It throws if the body exceeds `bytesMax`.
struct BodyCollector: ResponseBodyWriter {
    struct TooLong: Error {}

    final class Body: Sendable {
        fileprivate struct State {
            var bytes = ByteBuffer()
            var trailers: HTTPFields?
            var isTooLong = false
        }

        fileprivate let state = Lock(State())

        var bytes: ByteBuffer { state.withLock { $0.bytes } }
        var trailers: HTTPFields? { state.withLock { $0.trailers } }
        var isTooLong: Bool { state.withLock { $0.isTooLong } }
    }

    let body = Body()
    let bytesMax: Int

    mutating func write(_ buffer: ByteBuffer) async throws {
        let isTooLong = body.state.withLock { state in
            state.isTooLong = state.isTooLong || buffer.readableBytes > bytesMax - state.bytes.readableBytes
            if !state.isTooLong {
                // Most bodies consist of one buffer, so avoid copying it.
                if state.bytes.readableBytes == 0 {
                    state.bytes = buffer
                } else {
                    state.bytes.writeImmutableBuffer(buffer)
                }
            }
            return state.isTooLong
        }
        if isTooLong {
            throw TooLong()
        }
    }

    consuming func finish(_ trailingHeaders: HTTPFields?) async throws {
        body.state.withLock { $0.trailers = trailingHeaders }
    }
}
#endif
