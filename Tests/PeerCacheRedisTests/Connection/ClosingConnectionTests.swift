import NIOCore
import NIOEmbedded
import PeerCacheTestTraits
import PeerCacheTransport
import Testing

@testable import PeerCacheRedis

/// Tests a connection that is closing while its client has yet to read the last replies.
@Suite(.parallel) struct ClosingConnectionTests {
    /// Keeps all writes pending, like a socket whose buffer is full.
    private final class FullSocket: ChannelOutboundHandler {
        typealias OutboundIn = ByteBuffer

        private var promises: [EventLoopPromise<Void>?] = []

        func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
            promises.append(promise)
        }

        func handlerRemoved(context: ChannelHandlerContext) {
            for promise in promises {
                promise?.fail(ChannelError.ioOnClosedChannel)
            }
        }
    }

    @Test func clientThatReadsOnlySomeRepliesIsStillDisconnected() throws {
        let server = RedisServer(databases: [.init(name: "0", store: MemoryStore())], password: nil, limits: .init())
        let session = Session(id: 1, address: "", isAuthenticated: true)
        let handler = RedisHandler(server: server, tasks: TaskOwner(countMax: 1), session: session)
        let channel = EmbeddedChannel(handlers: [FullSocket(), handler])
        defer { _ = try? channel.finish(acceptAlreadyClosed: true) }
        try channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).wait()

        try channel.writeInbound(ByteBuffer(string: "*1\r\n$4\r\nQUIT\r\n"))
        channel.pipeline.fireChannelWritabilityChanged()
        #expect(channel.isActive)

        channel.embeddedEventLoop.advanceTime(by: .seconds(11))
        #expect(!channel.isActive)
    }
}
