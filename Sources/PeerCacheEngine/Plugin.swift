/// An optional feature that runs alongside the engine, such as the tier or the voters of strict caches. Every method has an empty default.
package protocol Plugin: Sendable {
    /// Called once, before the peer listens.
    func start() async
    /// Runs while the peer listens, until the task is cancelled.
    func run() async
    /// Called when a leaving peer has handed off its slots. It may wait until `deadline` for work that would otherwise be lost.
    func drain(until deadline: MonotonicTime) async
    func handle(_ event: PluginEvent)
    /// Handles a request on its connection's event loop, or returns `false` if the request is not meant for this plug-in.
    func handleRequest(_ message: IncomingMessage) -> Bool
}

extension Plugin {
    /// How long a leaving peer waits for work that other peers can take over.
    package static var drainTimeout: TimeSpan { .seconds(1) }

    package func start() async {}
    package func run() async {}
    package func drain(until _: MonotonicTime) async {}
    package func handle(_: PluginEvent) {}

    package func handleRequest(_: IncomingMessage) -> Bool {
        false
    }
}

/// An event that the engine sends to all plug-ins.
package enum PluginEvent {
    /// Sent every 100 ms.
    case tick
    /// Requests are about to be routed by a new placement. `didChangePlacement` always follows.
    case willChangePlacement(Routing)
    /// A new routing has been published. The `moved` slots have different owners than in `before`.
    case didChangePlacement(Routing, before: Placement, moved: [Slot])
    /// A connection has opened. This is sent twice per connection. Messages that are posted the first time precede all requests.
    case connectionOpened(PeerConnection)
    /// A connection has closed, and all messages that arrived on it have been handled.
    case connectionClosed(PeerConnection)
    /// This peer has registered a cache, or has begun to host it. It may be sent on an event loop.
    case cacheAdded(UntypedCache)
    /// A load in this process has read a cache that was not among the inputs of its own cache.
    case inputAdded(dependentName: String)
    /// The peer continues under a new id, with an empty store.
    case newIdentity(PeerID)
    /// The clock has moved backwards. Existing stamps would win against new ones, so they must be discarded.
    case clockMovedBack
    case stopped
}
