#if Hummingbird
import Hummingbird
import Logging
import NIOCore
import NIOPosix
import PeerCacheCore
import ServiceLifecycle
import Testing

/// Runs an application's routes and services on a free loopback port. After `body` returns, this waits for a graceful shutdown.
func withServer<Context: RequestContext>(
    _ app: Application<RouterResponder<Context>>,
    _ body: (TestServer) async throws -> Void
) async throws where Context.Source == ApplicationRequestContextSource {
    var logger = Logger(label: "test")
    logger.logLevel = .error
    let port = Lock(0)
    let loopbackApp = Application(
        responder: app.responder,
        configuration: .init(address: .hostname("127.0.0.1", port: 0)),
        services: app.services,
        onServerRunning: { channel in port.withLock { $0 = channel.localAddress?.port ?? 0 } },
        logger: logger
    )
    let services = ServiceGroup(services: [loopbackApp], logger: logger)
    async let running: Void = services.run()
    try await eventually("the server is listening") { port.withLock { $0 != 0 } }
    try await body(TestServer(port: port.withLock { $0 }, services: services))
    await services.triggerGracefulShutdown()
    try await running
}

/// A Hummingbird server that `withServer` is running.
struct TestServer: Sendable {
    let port: Int
    let services: ServiceGroup

    /// Sends one request on a new connection, and returns the response's status line, headers and body.
    func send(_ method: String, _ path: String, body: String = "") async throws -> String {
        let request = "\(method) \(path) HTTP/1.1\r\nHost: shop\r\nConnection: close\r\nContent-Length: \(body.utf8.count)\r\n\r\n\(body)"
        return try await withConnection(to: port, sending: request) { received in
            try await eventually("the server closes the connection") { received.isComplete }
            return received.text
        }
    }
}

/// Connects to a loopback port, sends `text`, and closes the connection when `body` ends.
func withConnection<Output>(to port: Int, sending text: String, _ body: (ReceivedText) async throws -> Output) async throws -> Output {
    let received = ReceivedText()
    let address = try SocketAddress(ipAddress: "127.0.0.1", port: port)
    let channel = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton).connect(to: address).get()
    defer { channel.close(promise: nil) }
    try await channel.pipeline.addHandler(received).get()
    channel.writeAndFlush(ByteBuffer(string: text), promise: nil)
    return try await body(received)
}

/// Collects the text that arrives on a connection.
final class ReceivedText: ChannelInboundHandler, Sendable {
    typealias InboundIn = ByteBuffer

    private let collected = Lock("")
    private let isClosed = Lock(false)

    var text: String { collected.withLock { $0 } }
    var isComplete: Bool { isClosed.withLock { $0 } }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let chunk = String(buffer: unwrapInboundIn(data))
        collected.withLock { $0 += chunk }
    }

    func channelInactive(context: ChannelHandlerContext) {
        isClosed.withLock { $0 = true }
    }
}
#endif
