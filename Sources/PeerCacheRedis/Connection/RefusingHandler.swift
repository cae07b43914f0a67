internal import NIOCore

/// The handler for connections beyond `connectionsMax`. It sends an error and closes the connection.
final class RefusingHandler: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    func channelActive(context: ChannelHandlerContext) {
        let channel = context.channel
        context.writeAndFlush(wrapOutboundOut(ByteBuffer(string: "-ERR max number of clients reached\r\n")))
            .whenComplete { _ in channel.close(promise: nil) }
    }
}
