import NIOCore
import NIOHTTP1

/// A request and the promise for its response. `HTTPConnection` passes both to `HTTPExchangeHandler` by writing them to the channel.
struct HTTPExchange: Sendable {
    var method: HTTPMethod
    var path: String
    var body: ByteBuffer?
    var cookie: String?
    var timeout: TimeAmount
    var promise: EventLoopPromise<HTTPResponse>
}

/// A channel handler that writes a request, assembles the response and enforces the request's timeout.
final class HTTPExchangeHandler: ChannelDuplexHandler {
    typealias InboundIn = HTTPClientResponsePart
    typealias OutboundIn = HTTPExchange
    typealias OutboundOut = HTTPClientRequestPart

    private struct Pending {
        var promise: EventLoopPromise<HTTPResponse>
        var timeout: Scheduled<Void>
        /// The response as far as it has arrived. The initial values are replaced when its head arrives.
        var collected = HTTPResponse(status: .ok, body: ByteBuffer(), keepsAlive: true)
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
        if let cookie = exchange.cookie {
            head.headers.add(name: "cookie", value: cookie)
        }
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
            pending?.collected.status = head.status
            pending?.collected.isCached = head.headers.contains(name: "age")
            pending?.collected.cookie = head.headers.first(name: "set-cookie")?.split(separator: ";").first.map { String($0) }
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
