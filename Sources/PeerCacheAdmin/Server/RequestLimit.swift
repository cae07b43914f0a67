internal import NIOCore

/// Enforces the request size limit. It precedes the HTTP decoder in the pipeline, because the decoder buffers input until a line ends.
final class RequestLimit: ChannelInboundHandler {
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

struct RequestTooLong: Error {}
