internal import NIOCore
internal import PeerCacheCore

/// The channel handler that parses replies and delivers them to the waiting callers, in order.
final class RedisReplyHandler: ChannelInboundHandler, Sendable {
    typealias InboundIn = ByteBuffer

    private struct Waiter {
        let count: Int
        var replies: [RedisReply] = []
        let continuation: CheckedContinuation<[RedisReply], any Error>
    }

    private struct State {
        var input = ByteBuffer()
        var waiters = CircularBuffer<Waiter>()
        var isClosed = false
    }

    private let state = Lock(State())
    private let parser: RedisReplyParser

    init(bytesMax: Int) {
        parser = RedisReplyParser(bytesMax: bytesMax)
    }

    /// Queues a caller that waits for `count` replies. If the connection is closed, this fails the caller and returns `false`.
    func expect(_ count: Int, _ continuation: CheckedContinuation<[RedisReply], any Error>) -> Bool {
        let isOpen = state.withLock { state in
            if !state.isClosed {
                state.waiters.append(Waiter(count: count, continuation: continuation))
            }
            return !state.isClosed
        }
        if !isOpen {
            continuation.resume(throwing: ChannelError.ioOnClosedChannel)
        }
        return isOpen
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        var bytes = unwrapInboundIn(data)
        var done: [Waiter] = []
        // Resume the dequeued waiters even after a parse error. Their replies are valid, and nothing else would resume them.
        defer {
            for waiter in done {
                waiter.continuation.resume(returning: waiter.replies)
            }
        }
        do {
            try state.withLock { state in
                if state.input.readableBytes == 0 {
                    state.input = bytes
                } else {
                    state.input.writeBuffer(&bytes)
                }
                try take(&state, into: &done)
            }
        } catch {
            errorCaught(context: context, error: error)
        }
    }

    /// Parses the buffered input, and dequeues the waiters that have received all of their replies.
    private func take(_ state: inout State, into done: inout [Waiter]) throws {
        while let reply = try parser.next(&state.input) {
            guard !state.waiters.isEmpty else {
                throw RedisProtocolError(description: "the server sent an unsolicited reply")
            }
            let isComplete = state.waiters.modify(state.waiters.startIndex) { waiter in
                waiter.replies.append(reply)
                return waiter.replies.count == waiter.count
            }
            if isComplete {
                done.append(state.waiters.removeFirst())
            }
        }
    }

    func channelInactive(context: ChannelHandlerContext) {
        fail(ChannelError.eof)
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        fail(error)
        context.close(promise: nil)
    }

    private func fail(_ error: any Error) {
        let waiters = state.withLock { exchange(&$0, with: State(isClosed: true)).waiters }
        for waiter in waiters {
            waiter.continuation.resume(throwing: error)
        }
    }
}
