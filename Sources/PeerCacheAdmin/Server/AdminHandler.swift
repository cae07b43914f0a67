internal import NIOCore
internal import NIOHTTP1

/// The handler for one connection. It reads a single request, writes the response and closes the connection.
final class AdminHandler: ChannelInboundHandler {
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
