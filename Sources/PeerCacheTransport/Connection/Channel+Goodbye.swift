internal import NIOCore
internal import PeerCacheCore

extension Channel {
    /// Sends the last bytes and half-closes the channel. The peer then closes it fully. If we closed it fully while inbound bytes were
    /// unread, the kernel would send a reset, and the peer might miss the goodbye. Must be called on the event loop.
    func close(after last: ByteBuffer?, within limit: Duration) {
        guard let last else {
            close(promise: nil)
            return
        }
        let deadline = eventLoop.scheduleTask(in: .nanoseconds(limit.nanosecondsSaturating)) { self.close(promise: nil) }
        closeFuture.whenComplete { _ in deadline.cancel() }
        writeAndFlush(last).whenComplete { _ in self.close(mode: .output, promise: nil) }
    }
}
