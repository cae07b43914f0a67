internal import PeerCache
internal import PeerCacheEngine
internal import ServiceLifecycle

/// Keeps a mailbox registered with its channel for as long as the application holds the subscription.
final class Subscriber: Sendable {
    let hub: ChannelHub
    let mailbox: Mailbox
    private let topic: [UInt8]
    /// A test peer stops when it is released, which would end the subscription.
    private let peer: CachePeer
    private let shutdownWatcher = Lock<Task<Void, any Error>?>(nil)

    init(to topic: [UInt8], of hub: ChannelHub, on peer: CachePeer, countMax: Int) {
        self.topic = topic
        self.hub = hub
        self.peer = peer
        mailbox = Mailbox(countMax: countMax)
        hub.add(mailbox, to: topic)
    }

    /// Ends the subscription when the calling task's service shuts down. The peer cannot do that, because it stops after that service.
    ///
    /// The new task inherits the caller's shutdown signal. A handler around each wait would need no task, but removing a handler takes
    /// O(handlers) time, which would make a message to many subscribers quadratic.
    func finishOnGracefulShutdown() {
        let watcher = Task { [mailbox] in
            try await gracefulShutdown()
            mailbox.finish()
        }
        let previous = shutdownWatcher.withLock { exchange(&$0, with: watcher) }
        previous?.cancel()
    }

    deinit {
        let watcher = shutdownWatcher.withLock { $0 }
        watcher?.cancel()
        hub.remove(mailbox, from: topic)
    }
}
