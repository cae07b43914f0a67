import NIOCore
import NIOPosix
import PeerCacheTestTraits
import Testing

@testable import PeerCacheRedisClient

@Suite(.realTime) struct RedisConnectionTests {
    private struct CallerWasNotResumed: Error {}

    /// A server that responds to every read with the same bytes, in a single write.
    private final class FixedResponder: ChannelInboundHandler, Sendable {
        typealias InboundIn = ByteBuffer
        let response: String

        init(_ response: String) {
            self.response = response
        }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            context.channel.writeAndFlush(ByteBuffer(string: response), promise: nil)
        }
    }

    @Test(arguments: ["+unsolicited\r\n", "malformed\r\n"])
    func validReplyIsDeliveredWhenInvalidDataFollowsInTheSameRead(trailer: String) async throws {
        let group = MultiThreadedEventLoopGroup.singleton
        let server = try await ServerBootstrap(group: group)
            .childChannelInitializer { $0.pipeline.addHandler(FixedResponder("+PONG\r\n" + trailer)) }
            .bind(host: "127.0.0.1", port: 0).get()
        defer { server.close(promise: nil) }
        let port = try #require(server.localAddress?.port)
        let connection = try await RedisConnection.open(RedisAddress("redis://127.0.0.1:\(port)"), group: group, bytesMax: 100)
        defer { connection.close() }
        var ping = RedisCommands()
        ping.append("PING")

        // If a bug kept the connection from resuming the caller, the test would hang, even after cancellation. To prevent that, run the
        // caller in its own task and wait for a promise that has a timeout.
        let loop = group.next()
        let replies = loop.makePromise(of: [RedisReply].self)
        let caller = replies.completeWithTask { [ping] in try await connection.send(ping) }
        let timeout = loop.scheduleTask(in: .seconds(20)) { replies.fail(CallerWasNotResumed()) }
        defer {
            timeout.cancel()
            caller.cancel()
        }
        #expect(try await replies.futureResult.get() == [.status("PONG")])
    }
}
