internal import NIOCore

/// Enforces the request size limit. It precedes the HTTP decoder in the pipeline, because the decoder buffers input until a line ends.
final class RequestLimit: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer

    private var receivedBytes = 0
    private var isOverLimit: Bool { receivedBytes > AdminServer.requestBytesMax }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        // The error has already been reported, so discard the rest of the request.
        guard !isOverLimit else { return }

        receivedBytes += unwrapInboundIn(data).readableBytes
        if isOverLimit {
            context.fireErrorCaught(RequestTooLong())
        } else {
            context.fireChannelRead(data)
        }
    }
}

/// The error that ``RequestLimit`` fires, and that ``AdminHandler`` answers with status 413.
struct RequestTooLong: Error {}
