// PeerCacheRedisClient is the minimal Redis client that the tier uses. It supports only the replies that the tier's commands need.
// `RedisAddress` parses the server's URL, `RedisCommands` encodes a batch of commands, and `RedisConnection` sends the batch and
// decodes the replies with `RedisReplyParser`.

#if canImport(Glibc)
internal import Glibc
#elseif canImport(Musl)
internal import Musl
#elseif canImport(Darwin)
internal import Darwin
#endif
package import NIOCore
internal import NIOPosix
internal import PeerCacheCore

/// A pipelined connection to a Redis server. Commands are sent without waiting for earlier replies, and each caller gets its own replies.
package final class RedisConnection: Sendable {
    private let channel: any Channel
    private let replies: RedisReplyHandler

    private init(_ channel: any Channel, _ replies: RedisReplyHandler) {
        self.channel = channel
        self.replies = replies
    }

    /// - Parameter bytesMax: The maximum size of a single reply.
    package static func open(_ address: RedisAddress, group: any EventLoopGroup, bytesMax: Int) async throws -> RedisConnection {
        let replies = RedisReplyHandler(bytesMax: bytesMax)
        let bootstrap = ClientBootstrap(group: group).connectTimeout(.seconds(1)).channelInitializer { channel in
            channel.eventLoop.makeCompletedFuture { try channel.pipeline.syncOperations.addHandler(replies) }
        }
        let channel = try await bootstrap.connect(host: address.host, port: address.port).get()
        // Discard unsent data on close. If it arrived later, it could overwrite newer writes from other peers.
        try? await (channel as? any SocketOptionProvider)?.setSoLinger(linger(l_onoff: 1, l_linger: 0)).get()
        return RedisConnection(channel, replies)
    }

    /// Sends commands and returns their replies. Cancellation closes the connection, because later replies could not be matched to callers.
    package func send(_ commands: RedisCommands) async throws -> [RedisReply] {
        if commands.count == 0 {
            return []
        }
        return try await withTaskCancellationHandler {
            try await withCheckedThrowingContinuation { continuation in
                // Register and write in one step on the event loop, so that waiters are queued in the same order as their commands.
                channel.eventLoop.execute { [channel, replies] in
                    guard replies.expect(commands.count, continuation) else { return }
                    channel.writeAndFlush(commands.buffer, promise: nil)
                }
            }
        } onCancel: {
            close()
        }
    }

    package func close() {
        channel.close(promise: nil)
    }
}

/// The channel handler that parses replies and delivers them to the waiting callers, in order.
private final class RedisReplyHandler: ChannelInboundHandler, Sendable {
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
