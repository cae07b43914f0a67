import NIOCore
import NIOHTTP1
import NIOPosix

/// A complete HTTP response.
struct HTTPResponse: Sendable {
    var status: Int
    var body: ByteBuffer
    /// Whether the server keeps the connection open after this response.
    var keepsAlive: Bool
    /// Whether the response came from the response cache, which adds an `Age` header.
    var isCached = false
}

/// The ways in which a request on an `HTTPConnection` can fail.
enum HTTPFailure: Error, CustomStringConvertible {
    case closed
    case timedOut
    case busy

    var description: String {
        switch self {
        case .closed:
            "the connection was closed before the response was complete"
        case .timedOut:
            "the request timed out"
        case .busy:
            "the connection already has a request in flight"
        }
    }
}

/// A keep-alive HTTP connection to a loopback port. It carries one request at a time.
///
/// This is not a general-purpose client. It is designed to report exactly what failed. It also uses little CPU, so that it does not slow
/// down the shops on the same machine.
struct HTTPConnection: Sendable {
    private let channel: any Channel

    static func open(port: Int) async throws -> HTTPConnection {
        let channel = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .connectTimeout(.seconds(2))
            .channelOption(.tcpOption(.tcp_nodelay), value: 1)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHTTPClientHandlers()
                    try channel.pipeline.syncOperations.addHandler(HTTPExchangeHandler())
                }
            }
            .connect(host: "127.0.0.1", port: port).get()
        return HTTPConnection(channel: channel)
    }

    /// Whether the connection is still open. It may close at any time.
    var isOpen: Bool { channel.isActive }

    func send(
        _ method: HTTPMethod,
        _ path: String,
        body: ByteBuffer? = nil,
        timeout: TimeAmount = .seconds(5)
    ) async throws -> HTTPResponse {
        let answer = channel.eventLoop.makePromise(of: HTTPResponse.self)
        let exchange = HTTPExchange(method: method, path: path, body: body, timeout: timeout, promise: answer)
        // On a closed channel, the write fails before it reaches the handler, so the response promise must be failed here.
        channel.writeAndFlush(exchange).whenFailure { answer.fail($0) }
        return try await answer.futureResult.get()
    }

    func close() {
        channel.close(promise: nil)
    }
}

/// A request and the promise for its response. `HTTPConnection` passes both to `HTTPExchangeHandler` by writing them to the channel.
private struct HTTPExchange: Sendable {
    var method: HTTPMethod
    var path: String
    var body: ByteBuffer?
    var timeout: TimeAmount
    var promise: EventLoopPromise<HTTPResponse>
}

/// A channel handler that writes a request, assembles the response and enforces the request's timeout.
private final class HTTPExchangeHandler: ChannelDuplexHandler {
    typealias InboundIn = HTTPClientResponsePart
    typealias OutboundIn = HTTPExchange
    typealias OutboundOut = HTTPClientRequestPart

    private struct Pending {
        var promise: EventLoopPromise<HTTPResponse>
        var timeout: Scheduled<Void>
        var collected = HTTPResponse(status: 0, body: ByteBuffer(), keepsAlive: true)
    }

    private var pending: Pending?

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        let exchange = unwrapOutboundIn(data)
        guard pending == nil else {
            promise?.fail(HTTPFailure.busy)
            return
        }
        let channel = context.channel
        let timeout = context.eventLoop.assumeIsolated().scheduleTask(in: exchange.timeout) { [weak self] in
            self?.fail(HTTPFailure.timedOut)
            channel.close(promise: nil)  // A late response must not be mistaken for the response to the next request.
        }
        pending = Pending(promise: exchange.promise, timeout: timeout)

        var head = HTTPRequestHead(version: .http1_1, method: exchange.method, uri: exchange.path)
        head.headers.add(name: "host", value: "127.0.0.1")
        if let body = exchange.body {
            head.headers.add(name: "content-type", value: "application/json")
            head.headers.add(name: "content-length", value: "\(body.readableBytes)")
        }
        context.write(wrapOutboundOut(.head(head)), promise: nil)
        if let body = exchange.body {
            context.write(wrapOutboundOut(.body(.byteBuffer(body))), promise: nil)
        }
        context.write(wrapOutboundOut(.end(nil)), promise: promise)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch unwrapInboundIn(data) {
        case .head(let head):
            pending?.collected.status = Int(head.status.code)
            pending?.collected.isCached = head.headers.contains(name: "age")
            pending?.collected.keepsAlive = head.isKeepAlive
        case .body(var part):
            pending?.collected.body.writeBuffer(&part)
        case .end:
            guard let done = pending else { return }
            pending = nil
            done.timeout.cancel()
            done.promise.succeed(done.collected)
            if !done.collected.keepsAlive {
                context.close(promise: nil)
            }
        }
    }

    func channelInactive(context: ChannelHandlerContext) {
        fail(HTTPFailure.closed)
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        fail(error)
        context.close(promise: nil)
    }

    private func fail(_ error: any Error) {
        guard let failed = pending else { return }
        pending = nil
        failed.timeout.cancel()
        failed.promise.fail(error)
    }
}
