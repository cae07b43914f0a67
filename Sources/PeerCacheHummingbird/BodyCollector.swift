#if Hummingbird
internal import HTTPTypes
internal import Hummingbird
internal import NIOCore
internal import PeerCacheCore

/// Buffers a response body in memory so that it can be cached. It throws if the body exceeds `bytesMax`.
struct BodyCollector: ResponseBodyWriter {
    struct TooLong: Error {}

    /// The collected body. It is a reference, because writing the response consumes the collector.
    final class Body: Sendable {
        fileprivate struct State {
            var bytes = ByteBuffer()
            var trailers: HTTPFields?
            var isTooLong = false

            mutating func append(_ buffer: ByteBuffer, bytesMax: Int) throws(TooLong) {
                let remainingBytes = bytesMax - bytes.readableBytes
                guard !isTooLong, buffer.readableBytes <= remainingBytes else {
                    isTooLong = true
                    throw TooLong()
                }
                // Most bodies consist of one buffer, so avoid copying it.
                if bytes.readableBytes == 0 {
                    bytes = buffer
                } else {
                    bytes.writeImmutableBuffer(buffer)
                }
            }
        }

        fileprivate let state = Lock(State())

        var bytes: ByteBuffer { state.withLock { $0.bytes } }
        var trailers: HTTPFields? { state.withLock { $0.trailers } }
        var isTooLong: Bool { state.withLock { $0.isTooLong } }
    }

    let body = Body()
    let bytesMax: Int

    mutating func write(_ buffer: ByteBuffer) async throws {
        try body.state.withLock { try $0.append(buffer, bytesMax: bytesMax) }
    }

    consuming func finish(_ trailingHeaders: HTTPFields?) async throws {
        body.state.withLock { $0.trailers = trailingHeaders }
    }
}
#endif
