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
        scheduleTimeout(in: AdminServer.requestTimeout, context: context)
    }

    private func scheduleTimeout(in time: TimeAmount, context: ChannelHandlerContext) {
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
            respond(to: AdminRequest(head, body: body), context: context)
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        guard !isRequestComplete, let response = Self.response(to: error) else {
            context.close(promise: nil)
            return
        }
        isRequestComplete = true
        write(response, includingBody: true, context: context)
    }

    /// Returns the response to an invalid request, or nil if the error is not the request's fault.
    private static func response(to error: any Error) -> AdminResponse? {
        switch error {
        case is RequestTooLong:
            .text(.payloadTooLarge, "The request exceeds \(AdminServer.requestBytesMax) bytes.")
        case is HTTPParserError:
            .text(.badRequest, "Malformed HTTP request.")
        default:
            nil
        }
    }

    private func respond(to request: AdminRequest, context: ChannelHandlerContext) {
        let loop = context.eventLoop
        let bound = NIOLoopBound((self, context), eventLoop: loop)
        server.handleRequest(request, to: context.channel) { response in
            loop.execute {
                let (handler, context) = bound.value
                handler.write(response, includingBody: request.method != .HEAD, context: context)
            }
        }
    }

    private func write(_ response: AdminResponse, includingBody: Bool, context: ChannelHandlerContext) {
        guard context.channel.isActive else { return }
        scheduleTimeout(in: AdminServer.responseTimeout, context: context)

        var headers = response.headers
        headers.add(name: "Content-Type", value: response.contentType)
        headers.add(name: "Content-Length", value: "\(response.body.readableBytes)")
        headers.add(name: "Cache-Control", value: "no-store")
        headers.add(name: "X-Content-Type-Options", value: "nosniff")
        headers.add(name: "Connection", value: "close")
        let head = HTTPResponseHead(version: .http1_1, status: response.status, headers: headers)

        context.write(wrapOutboundOut(.head(head)), promise: nil)
        if includingBody {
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
