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

/// A pipelined connection to a Redis server. Commands are sent without waiting for earlier replies, and each caller gets its own replies.
package final class RedisConnection: Sendable {
    private static let connectTimeout = TimeAmount.seconds(1)

    private let channel: any Channel
    private let replies: RedisReplyHandler

    private init(_ channel: any Channel, _ replies: RedisReplyHandler) {
        self.channel = channel
        self.replies = replies
    }

    /// - Parameter bytesMax: The maximum size of a single reply.
    package static func open(_ address: RedisAddress, group: any EventLoopGroup, bytesMax: Int) async throws -> RedisConnection {
        let replies = RedisReplyHandler(bytesMax: bytesMax)
        let channel = try await ClientBootstrap(group: group)
            .connectTimeout(connectTimeout)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture { try channel.pipeline.syncOperations.addHandler(replies) }
            }
            .connect(host: address.host, port: address.port)
            .get()

        // Discard unsent data on close. If it arrived later, it could overwrite newer writes from other peers.
        if let socket = channel as? any SocketOptionProvider {
            try? await socket.setSoLinger(linger(l_onoff: 1, l_linger: 0)).get()
        }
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
                    let isOpen = replies.expect(commands.count, continuation)
                    if isOpen {
                        channel.writeAndFlush(commands.buffer, promise: nil)
                    }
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
