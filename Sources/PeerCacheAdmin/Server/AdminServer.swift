package import NIOCore
internal import NIOHTTP1
internal import NIOPosix
internal import PeerCacheCore
internal import PeerCacheTransport

/// The HTTP/1.1 server of the admin port. It serves one request per connection, limits the number of connections and the request size, and
/// disconnects slow clients.
package final class AdminServer: Sendable {
    static let connectionsMax = 16
    /// The maximum size of a request, including its headers.
    static let requestBytesMax = 8 * 1024
    static let requestTimeout = TimeAmount.seconds(5)
    /// The time that a client has to read the response.
    static let responseTimeout = TimeAmount.seconds(10)

    private struct State {
        var listener: (any Channel)?
        /// The open connections, oldest first.
        var connections: [any Channel] = []
        /// The connections whose response is being prepared or sent.
        var responding: Set<ObjectIdentifier> = []
        var isStopped = false
    }

    private let state = Lock(State())
    private let router: AdminRouter
    /// The tasks that answer requests. They are separate from the peer's tasks, so that probes are answered even if the peer is overloaded.
    /// The limit exceeds `connectionsMax` because a client may disconnect while its task is still running.
    private let tasks = TaskOwner(countMax: 16 * connectionsMax)

    /// - Parameter token: The token that requests must present, except for the probes.
    package init(source: any AdminDataSource, token: String?) {
        router = AdminRouter(source: source, accessControl: AdminAccessControl(token: token))
    }

    /// The port on which the server is listening, or nil if the listener is closed.
    package var port: Int? { state.withLock { $0.listener }?.localAddress?.port }

    package func start(host: String, port: Int, group: any EventLoopGroup) async throws {
        let listener = try await ServerBootstrap(group: group)
            .serverChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    channel.closeOnExec()
                    try channel.pipeline.syncOperations.addHandler(AcceptPause())
                }
            }
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .childChannelOption(.maxMessagesPerRead, value: 1)
            .childChannelInitializer { [self] channel in
                channel.eventLoop.makeCompletedFuture {
                    guard admit(channel) else { throw ChannelError.ioOnClosedChannel }
                    channel.closeOnExec()
                    let pipeline = channel.pipeline.syncOperations
                    try pipeline.addHandler(RequestLimit())
                    try pipeline.configureHTTPServerPipeline(withPipeliningAssistance: false, withErrorHandling: false)
                    try pipeline.addHandler(AdminHandler(server: self))
                }
            }
            .bind(host: host, port: port).get()
        let isStopped = state.withLock { state in
            state.listener = listener
            return state.isStopped
        }
        if isStopped {
            listener.close(promise: nil)
        }
    }

    /// Registers a connection. If the connection limit is reached, the oldest connection that is not waiting for a response is closed.
    /// Health probes are not affected, because they send their request immediately and disconnect after the response.
    private func admit(_ channel: any Channel) -> Bool {
        let (isAdmitted, displaced): (Bool, (any Channel)?) = state.withLock { state in
            guard !state.isStopped else {
                return (false, nil)
            }
            var displaced: (any Channel)?
            if state.connections.count >= Self.connectionsMax {
                guard let index = state.connections.firstIndex(where: { !state.responding.contains(ObjectIdentifier($0)) }) else {
                    return (false, nil)
                }
                displaced = state.connections.remove(at: index)
            }
            state.connections.append(channel)
            return (true, displaced)
        }
        displaced?.close(promise: nil)
        if isAdmitted {
            channel.closeFuture.whenComplete { _ in self.removeConnection(channel) }
        }
        return isAdmitted
    }

    private func removeConnection(_ channel: any Channel) {
        state.withLock { state in
            state.connections.removeAll { $0 === channel }
            state.responding.remove(ObjectIdentifier(channel))
        }
    }

    /// Starts a task that responds to a request. The response is passed to `send` exactly once, on any thread. After writing the response,
    /// the caller must call ``responseWasSent(to:)``.
    fileprivate func handleRequest(_ request: AdminRequest, to channel: any Channel, _ send: @escaping @Sendable (AdminResponse) -> Void) {
        state.withLock { _ = $0.responding.insert(ObjectIdentifier(channel)) }
        // The task runs off the event loops, so that it does not delay cache requests.
        let started = tasks.start { [router] in send(await router.respond(request)) }
        if started == nil {
            send(.text(.serviceUnavailable, "Too many requests are in progress."))
        }
    }

    /// Records that the entire response has been written to the socket.
    fileprivate func responseWasSent(to channel: any Channel) {
        state.withLock { _ = $0.responding.remove(ObjectIdentifier(channel)) }
    }

    /// Closes the listener and all connections. Once this returns, another server can bind to the port.
    package func stop() async {
        let (listener, connections) = state.withLock { state in
            state.isStopped = true
            return (state.listener.take(), state.connections)
        }
        tasks.stop()
        for connection in connections {
            connection.close(promise: nil)
        }
        if let listener {
            _ = await listener.eventLoop.perform { listener.close(promise: nil) }
        }
    }
}

/// Enforces the request size limit. It precedes the HTTP decoder in the pipeline, because the decoder buffers input until a line ends.
private final class RequestLimit: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer
    private var bytes = 0

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let wasOverLimit = bytes > AdminServer.requestBytesMax
        bytes += unwrapInboundIn(data).readableBytes
        if wasOverLimit {
            return
        }
        if bytes > AdminServer.requestBytesMax {
            return context.fireErrorCaught(RequestTooLong())
        }
        context.fireChannelRead(data)
    }
}

private struct RequestTooLong: Error {}

/// The handler for one connection. It reads a single request, writes the response and closes the connection.
private final class AdminHandler: ChannelInboundHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundOut = HTTPServerResponsePart

    private let server: AdminServer
    private var head: HTTPRequestHead?
    private var body: [UInt8] = []
    private var isRequestComplete = false
    private var timeout: Scheduled<Void>?

    init(server: AdminServer) {
        self.server = server
    }

    func handlerAdded(context: ChannelHandlerContext) {
        scheduleTimeout(context, AdminServer.requestTimeout)
    }

    private func scheduleTimeout(_ context: ChannelHandlerContext, _ time: TimeAmount) {
        timeout?.cancel()
        let channel = context.channel
        timeout = context.eventLoop.scheduleTask(in: time) { channel.close(promise: nil) }
    }

    func channelInactive(context: ChannelHandlerContext) {
        timeout?.cancel()
        context.fireChannelInactive()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if isRequestComplete {
            return
        }
        switch unwrapInboundIn(data) {
        case .head(let head):
            if self.head == nil {
                self.head = head
            }
        case .body(let bytes):
            body.append(contentsOf: bytes.readableBytesView)
        case .end:
            guard let head else { return }
            isRequestComplete = true
            timeout?.cancel()  // The timeout does not cover the time that the peer takes to respond.
            let loop = context.eventLoop
            let bound = NIOLoopBound((self, context), eventLoop: loop)
            server.handleRequest(AdminRequest(head, body: body), to: context.channel) { response in
                loop.execute {
                    let (handler, context) = bound.value
                    handler.write(response, isHead: head.method == .HEAD, context)
                }
            }
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        guard !isRequestComplete, error is RequestTooLong || error is HTTPParserError else {
            return context.close(promise: nil)
        }
        isRequestComplete = true
        let isTooLong = error is RequestTooLong
        let response = AdminResponse.text(
            isTooLong ? .payloadTooLarge : .badRequest,
            isTooLong ? "The request exceeds \(AdminServer.requestBytesMax) bytes." : "Malformed HTTP request."
        )
        write(response, isHead: false, context)
    }

    private func write(_ response: AdminResponse, isHead: Bool, _ context: ChannelHandlerContext) {
        guard context.channel.isActive else { return }
        scheduleTimeout(context, AdminServer.responseTimeout)
        var headers = HTTPHeaders(response.headers)
        headers.add(name: "Content-Type", value: response.contentType)
        headers.add(name: "Content-Length", value: "\(response.body.readableBytes)")
        headers.add(name: "Cache-Control", value: "no-store")
        headers.add(name: "X-Content-Type-Options", value: "nosniff")
        headers.add(name: "Connection", value: "close")
        context.write(wrapOutboundOut(.head(HTTPResponseHead(version: .http1_1, status: response.status, headers: headers))), promise: nil)
        if !isHead {
            context.write(wrapOutboundOut(.body(.byteBuffer(response.body))), promise: nil)
        }
        // Close only our output and let the client close the connection. A full close could make a client that is still sending its request
        // lose the response.
        context.writeAndFlush(wrapOutboundOut(.end(nil))).whenComplete { [server, channel = context.channel] _ in
            server.responseWasSent(to: channel)
            channel.close(mode: .output, promise: nil)
        }
    }
}
