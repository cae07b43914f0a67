package import NIOCore
internal import NIOHTTP1
internal import NIOPosix
internal import PeerCacheCore
internal import PeerCacheTransport

/// Listens at the admin port: HTTP/1.1, one request a connection, few of them, short ones, and no time for slow callers.
package final class AdminServer: Sendable {
    /// Answers a request. Not on an event loop: those have callers who wait for values.
    typealias Respond = @Sendable (AdminRequest) async -> AdminResponse

    static let connectionsMax = 16
    /// Of a request, headers included.
    static let requestBytesMax = 8 * 1024
    static let requestTimeout = TimeAmount.seconds(5)
    /// For the caller to take the answer.
    static let answerTimeout = TimeAmount.seconds(10)

    private struct State {
        var listener: (any Channel)?
        /// Oldest first.
        var connections: [any Channel] = []
        /// Those whose answer is being made or sent.
        var answering: Set<ObjectIdentifier> = []
        var isStopped = false
    }
    private let state = Lock(State())
    private let respond: Respond
    /// Not the peer's: a probe is answered, however much the peer has to do. More than there are connections, as a caller may leave before its answer.
    private let tasks = TaskOwner(countMax: 16 * connectionsMax)

    /// - Parameter token: The token that requests must present, except for the probes.
    package init(source: any AdminDataSource, token: String?) {
        let site = AdminSite(source: source, gate: AdminGate(token: token))
        respond = { await site.answer($0) }
    }

    /// The port listened at; nil: none.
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
        if isStopped { listener.close(promise: nil) }
    }

    /// When there are too many, the oldest gives way that still sends its request or already has its answer. Probes take no time for either.
    private func admit(_ channel: any Channel) -> Bool {
        let (isAdmitted, displaced): (Bool, (any Channel)?) = state.withLock { state in
            guard !state.isStopped else { return (false, nil) }
            var displaced: (any Channel)?
            if state.connections.count >= Self.connectionsMax {
                guard let index = state.connections.firstIndex(where: { !state.answering.contains(ObjectIdentifier($0)) }) else {
                    return (false, nil)
                }
                displaced = state.connections.remove(at: index)
            }
            state.connections.append(channel)
            return (true, displaced)
        }
        displaced?.close(promise: nil)
        if isAdmitted { channel.closeFuture.whenComplete { _ in self.forget(channel) } }
        return isAdmitted
    }

    private func forget(_ channel: any Channel) {
        state.withLock { state in
            state.connections.removeAll { $0 === channel }
            state.answering.remove(ObjectIdentifier(channel))
        }
    }

    /// Has a request answered. `send` is called once, from any thread; then call ``hasSent(to:)``.
    fileprivate func answer(_ request: AdminRequest, to channel: any Channel, _ send: @escaping @Sendable (AdminResponse) -> Void) {
        state.withLock { _ = $0.answering.insert(ObjectIdentifier(channel)) }
        let started = tasks.start { [respond] in send(await respond(request)) }
        if started == nil { send(.text(.serviceUnavailable, "Too many requests wait for their answers.")) }
    }

    /// The system has the whole answer.
    fileprivate func hasSent(to channel: any Channel) { state.withLock { _ = $0.answering.remove(ObjectIdentifier(channel)) } }

    /// Closes everything. When it returns, another server may have the port.
    package func stop() async {
        let (listener, connections) = state.withLock { state in
            state.isStopped = true
            defer { state.listener = nil }
            return (state.listener, state.connections)
        }
        tasks.stop()
        for connection in connections { connection.close(promise: nil) }
        if let listener { _ = await listener.eventLoop.perform { listener.close(promise: nil) } }
    }
}

/// What a request may not be longer than. Before the HTTP decoder, which keeps what it was given until a line ends.
private final class RequestLimit: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer
    private var bytes = 0

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let isOver = bytes > AdminServer.requestBytesMax
        bytes += unwrapInboundIn(data).readableBytes
        if isOver { return }
        if bytes > AdminServer.requestBytesMax { return context.fireErrorCaught(RequestTooLong()) }
        context.fireChannelRead(data)
    }
}

private struct RequestTooLong: Error {}

/// One connection: reads one request, answers, and closes.
private final class AdminHandler: ChannelInboundHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundOut = HTTPServerResponsePart

    private let server: AdminServer
    private var head: HTTPRequestHead?
    private var body: [UInt8] = []
    private var isAnswered = false
    private var timeout: Scheduled<Void>?

    init(server: AdminServer) { self.server = server }

    func handlerAdded(context: ChannelHandlerContext) { limit(context, AdminServer.requestTimeout) }

    private func limit(_ context: ChannelHandlerContext, _ time: TimeAmount) {
        timeout?.cancel()
        let channel = context.channel
        timeout = context.eventLoop.scheduleTask(in: time) { channel.close(promise: nil) }
    }

    func channelInactive(context: ChannelHandlerContext) {
        timeout?.cancel()
        context.fireChannelInactive()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if isAnswered { return }
        switch unwrapInboundIn(data) {
        case .head(let head): if self.head == nil { self.head = head }
        case .body(let bytes): body.append(contentsOf: bytes.readableBytesView)
        case .end:
            guard let head else { return }
            isAnswered = true
            timeout?.cancel()  // the peer answers in its own time
            let loop = context.eventLoop
            let bound = NIOLoopBound((self, context), eventLoop: loop)
            server.answer(AdminRequest(head, body: body), to: context.channel) { response in
                loop.execute {
                    let (handler, context) = bound.value
                    handler.write(response, isHead: head.method == .HEAD, context)
                }
            }
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        guard !isAnswered, error is RequestTooLong || error is HTTPParserError else { return context.close(promise: nil) }
        isAnswered = true
        let isTooLong = error is RequestTooLong
        let response = AdminResponse.text(
            isTooLong ? .payloadTooLarge : .badRequest,
            isTooLong ? "Requests have at most \(AdminServer.requestBytesMax) bytes." : "This is no HTTP request.")
        write(response, isHead: false, context)
    }

    private func write(_ response: AdminResponse, isHead: Bool, _ context: ChannelHandlerContext) {
        guard context.channel.isActive else { return }
        limit(context, AdminServer.answerTimeout)
        var headers = HTTPHeaders(response.headers)
        headers.add(name: "Content-Type", value: response.type)
        headers.add(name: "Content-Length", value: "\(response.body.readableBytes)")
        headers.add(name: "Cache-Control", value: "no-store")
        headers.add(name: "X-Content-Type-Options", value: "nosniff")
        headers.add(name: "Connection", value: "close")
        context.write(wrapOutboundOut(.head(HTTPResponseHead(version: .http1_1, status: response.status, headers: headers))), promise: nil)
        if !isHead { context.write(wrapOutboundOut(.body(.byteBuffer(response.body))), promise: nil) }
        // Only this way out: who still sends would else lose the answer. The caller closes when it has it.
        context.writeAndFlush(wrapOutboundOut(.end(nil))).whenComplete { [server, channel = context.channel] _ in
            server.hasSent(to: channel)
            channel.close(mode: .output, promise: nil)
        }
    }
}
