#if Hummingbird
internal import HTTPTypes
internal import Hummingbird
internal import NIOCore

/// The result of reading a response's body into memory, so that it can be cached.
enum CollectedBody {
    case complete(ByteBuffer)
    /// The body is too long or has trailers. A body can be read only once, so this one replaces it.
    case uncacheable(ResponseBody)

    /// Reads a body until it ends or exceeds `bytesMax`.
    init(_ body: ResponseBody, bytesMax: Int) async throws {
        guard (body.contentLength ?? 0) <= bytesMax else {
            self = .uncacheable(body)
            return
        }

        let reader = BodyReader(body, readAheadBytes: bytesMax)
        var bytes = ByteBuffer()
        var trailers: HTTPFields?
        while bytes.readableBytes <= bytesMax, let part = try await reader.next() {
            switch part {
            // Most bodies consist of one buffer, so avoid copying it.
            case .buffer(let buffer) where bytes.readableBytes == 0:
                bytes = buffer
            case .buffer(let buffer):
                bytes.writeImmutableBuffer(buffer)
            case .trailers(let fields):
                trailers = fields
            }
        }
        if bytes.readableBytes <= bytesMax, trailers == nil {
            self = .complete(bytes)
        } else {
            self = .uncacheable(reader.wholeBody(startingWith: bytes, trailers: trailers))
        }
    }
}

/// Writes a body in a task of its own, so that the body can be suspended halfway. Releasing the reader cancels that task.
private final class BodyReader: Sendable {
    enum Part {
        case buffer(ByteBuffer)
        case trailers(HTTPFields)
    }

    private struct Writer: ResponseBodyWriter {
        let parts: AsyncThrowingStream<Part, any Error>.Continuation
        let demand: AsyncStream<Void>
        /// Once this is negative, each write waits until the client has taken its buffer. That bounds the queue of parts.
        var readAheadBytes: Int

        mutating func write(_ buffer: ByteBuffer) async throws {
            try Task.checkCancellation()
            guard buffer.readableBytes > 0 else { return }
            parts.yield(.buffer(buffer))
            readAheadBytes -= buffer.readableBytes
            if readAheadBytes < 0 {
                var iterator = demand.makeAsyncIterator()
                _ = await iterator.next(isolation: #isolation)
            }
        }

        consuming func finish(_ trailingHeaders: HTTPFields?) async throws {
            if let trailingHeaders {
                parts.yield(.trailers(trailingHeaders))
            }
        }
    }

    private let parts: AsyncThrowingStream<Part, any Error>
    private let demand: AsyncStream<Void>.Continuation
    private let task: Task<Void, Never>

    init(_ body: ResponseBody, readAheadBytes: Int) {
        let parts = AsyncThrowingStream.makeStream(of: Part.self)
        let demand = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
        self.parts = parts.stream
        self.demand = demand.continuation
        task = Task {
            do {
                try await body.write(Writer(parts: parts.continuation, demand: demand.stream, readAheadBytes: readAheadBytes))
                parts.continuation.finish()
            } catch {
                parts.continuation.finish(throwing: error)
            }
        }
    }

    deinit {
        task.cancel()
    }

    func next() async throws -> Part? {
        var iterator = parts.makeAsyncIterator()
        let part = try await iterator.next(isolation: #isolation)
        // Cancellation ends the stream, which must not be mistaken for the end of the body.
        try Task.checkCancellation()
        return part
    }

    /// Returns a body that consists of the parts that have been read and of the remaining ones.
    func wholeBody(startingWith bytes: ByteBuffer, trailers: HTTPFields?) -> ResponseBody {
        ResponseBody { [self] writer in
            var trailers = trailers
            try await writer.write(bytes)
            demand.yield()
            while let part = try await next() {
                switch part {
                case .buffer(let buffer):
                    try await writer.write(buffer)
                    demand.yield()
                case .trailers(let fields):
                    trailers = fields
                }
            }
            try await writer.finish(trailers)
        }
    }
}
#endif
