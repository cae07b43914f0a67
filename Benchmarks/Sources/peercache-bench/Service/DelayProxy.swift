import NIOCore
import NIOPosix

/// Forwards TCP connections to a port on the loopback interface, and holds their bytes for a fixed time in each direction.
struct DelayProxy {
    private static let host = "127.0.0.1"

    let port: Int
    private let listener: any Channel

    init(to targetPort: Int, holding hold: TimeAmount, on loop: any EventLoop) throws {
        listener = try ServerBootstrap(group: loop)
            .childChannelOption(.allowRemoteHalfClosure, value: true)
            .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
            .childChannelInitializer { client in Self.connect(client, to: targetPort, holding: hold) }
            .bind(host: Self.host, port: 0)
            .wait()
        port = listener.localAddress?.port ?? 0
    }

    /// Refuses new connections. An open connection ends when one of its ends closes it.
    func stop() {
        listener.close(promise: nil)
    }

    private static func connect(_ client: any Channel, to port: Int, holding hold: TimeAmount) -> EventLoopFuture<Void> {
        client.eventLoop.makeCompletedFuture { try SocketAddress(ipAddress: host, port: port) }.flatMap { address in
            ClientBootstrap(group: client.eventLoop)
                .channelOption(.allowRemoteHalfClosure, value: true)
                .connect(to: address)
        }
        .flatMapThrowing { server in
            try server.pipeline.syncOperations.addHandler(DelayHandler(destination: client, hold: hold))
            try client.pipeline.syncOperations.addHandler(DelayHandler(destination: server, hold: hold))
        }
    }
}

/// Forwards one direction of a connection. Both channels are on the same event loop, whose timers fire in the order of their deadlines.
private final class DelayHandler: ChannelDuplexHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = ByteBuffer

    /// The handler stops reading while this many bytes are held or unwritten.
    private static let pendingBytesMax = 4 << 20

    private let destination: any Channel
    private let hold: TimeAmount
    private var pendingBytes = 0
    private var isReadDeferred = false

    init(destination: any Channel, hold: TimeAmount) {
        self.destination = destination
        self.hold = hold
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let bytes = unwrapInboundIn(data)
        pendingBytes += bytes.readableBytes
        forward(bytes) {
            self.pendingBytes -= bytes.readableBytes
            if self.isReadDeferred {
                self.read(context: context)
            }
        }
    }

    func read(context: ChannelHandlerContext) {
        isReadDeferred = pendingBytes >= Self.pendingBytesMax
        if !isReadDeferred {
            context.read()
        }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if case ChannelEvent.inputClosed = event {
            closeDestination(.output)
        }
    }

    func channelInactive(context: ChannelHandlerContext) {
        isReadDeferred = false
        closeDestination(.all)
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        context.close(promise: nil)
    }

    /// The empty write makes the close wait for the bytes before it.
    private func closeDestination(_ mode: CloseMode) {
        forward(ByteBuffer()) { self.destination.close(mode: mode, promise: nil) }
    }

    private func forward(_ bytes: ByteBuffer, then completion: @escaping () -> Void) {
        destination.eventLoop.assumeIsolated().scheduleTask(in: hold) {
            self.destination.writeAndFlush(bytes).assumeIsolated().whenComplete { _ in completion() }
        }
    }
}
