package import NIOCore

/// Pauses a listener for a second when the system lacks the resources to accept a connection. Otherwise NIO would retry in a busy loop,
/// even with its `AcceptBackoffHandler`. The retries would slow down the application, which uses the same event loop.
package final class AcceptPause: ChannelInboundHandler {
    package typealias InboundIn = any Channel

    private static let pause = TimeAmount.seconds(1)
    private let isShortage: (any Error) -> Bool

    /// - Parameter isShortage: Returns whether the error is a resource shortage that a pause may resolve.
    package init(isShortage: @escaping (any Error) -> Bool = { ($0 as? IOError)?.shortage != nil }) {
        self.isShortage = isShortage
    }

    package func errorCaught(context: ChannelHandlerContext, error: any Error) {
        guard isShortage(error) else {
            context.fireErrorCaught(error)
            return
        }
        let channel = context.channel
        try? channel.syncOptions?.setOption(.autoRead, value: false)
        context.eventLoop.scheduleTask(in: Self.pause) { try? channel.syncOptions?.setOption(.autoRead, value: true) }
    }
}
