internal import NIOCore
internal import PeerCacheCore

/// The channel handler that parses replies and delivers them to the waiting callers, in order.
final class RedisReplyHandler: ChannelInboundHandler, Sendable {
    typealias InboundIn = ByteBuffer

    /// A caller that has sent `count` commands, and the replies that have arrived for it so far.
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
            guard !state.isClosed else { return false }
            state.waiters.append(Waiter(count: count, continuation: continuation))
            return true
        }
        if !isOpen {
            continuation.resume(throwing: ChannelError.ioOnClosedChannel)
        }
        return isOpen
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        var bytes = unwrapInboundIn(data)
        var completed: [Waiter] = []
        do {
            try state.withLock { state in
                if state.input.readableBytes == 0 {
                    state.input = bytes
                } else {
                    state.input.writeBuffer(&bytes)
                }
                try parseReplies(&state, completed: &completed)
            }
        } catch {
            errorCaught(context: context, error: error)
        }

        // Resume the dequeued waiters even after a parse error. Their replies are valid, and nothing else would resume them.
        for waiter in completed {
            waiter.continuation.resume(returning: waiter.replies)
        }
    }

    /// Parses the buffered input, and moves the waiters that have received all of their replies to `completed`.
    private func parseReplies(_ state: inout State, completed: inout [Waiter]) throws {
        while let reply = try parser.next(&state.input) {
            guard !state.waiters.isEmpty else {
                throw RedisProtocolError(description: "the server sent an unsolicited reply")
            }
            let isComplete = state.waiters.modify(state.waiters.startIndex) { waiter in
                waiter.replies.append(reply)
                return waiter.replies.count == waiter.count
            }
            if isComplete {
                completed.append(state.waiters.removeFirst())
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
        let waiters = state.withLock { state in
            let waiters = state.waiters
            state = State(isClosed: true)
            return waiters
        }
        for waiter in waiters {
            waiter.continuation.resume(throwing: error)
        }
    }
}
