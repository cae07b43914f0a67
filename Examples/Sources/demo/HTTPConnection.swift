import NIOCore
import NIOHTTP1
import NIOPosix

/// A complete HTTP response.
struct HTTPResponse: Sendable {
    var status: HTTPResponseStatus
    var body: ByteBuffer
    /// Whether the server keeps the connection open after this response.
    var keepsAlive: Bool
    /// Whether the response came from the response cache, which adds an `Age` header.
    var isCached = false
    /// The name and value from the response's `Set-Cookie` header, in the form that a `Cookie` header takes.
    var cookie: String?

    /// Throws if the response has another status than the expected one.
    /// - Parameter request: The description of the request for the error message.
    func require(_ expected: HTTPResponseStatus, request: @autoclosure () -> String) throws {
        guard status == expected else {
            throw UnexpectedResponse(request: request(), response: self)
        }
    }
}

/// The error for an HTTP response with an unexpected status or body.
struct UnexpectedResponse: Error, CustomStringConvertible {
    private static let quotedCharactersMax = 200

    var request: String
    var response: HTTPResponse

    var description: String {
        let text = String(buffer: response.body).prefix(Self.quotedCharactersMax)
        return "\(request) returned status \(response.status.code): \(text)"
    }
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
    static let defaultTimeout = Duration.seconds(5)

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
        cookie: String? = nil,
        timeout: Duration = HTTPConnection.defaultTimeout
    ) async throws -> HTTPResponse {
        let answer = channel.eventLoop.makePromise(of: HTTPResponse.self)
        let exchange = HTTPExchange(method: method, path: path, body: body, cookie: cookie, timeout: TimeAmount(timeout), promise: answer)
        // On a closed channel, the write fails before it reaches the handler, so the response promise must be failed here.
        channel.writeAndFlush(exchange).whenFailure { answer.fail($0) }
        return try await answer.futureResult.get()
    }

    func close() {
        channel.close(promise: nil)
    }
}
