package import PeerCacheCore
internal import PeerCacheProtocol

/// A ``Message`` from another peer. Its bytes are borrowed from the frame, so only ``request`` and ``reply`` may outlive the handler.
package struct IncomingMessage {
    package let request: Request
    package let reply: Reply
    /// The undecoded request. It is mutable only so that ``DeferredMessage`` can point it at its own copies of the bytes.
    var wire: WireRequest

    init(_ wire: WireRequest, on connection: PeerConnection) {
        self.wire = wire
        request = Request(wire, from: connection.role)
        reply = Reply(id: wire.id, connection: connection)
    }

    package var cache: UnsafeRawBufferPointer { wire.cache }
    package var fingerprint: UInt32 { wire.fingerprint }
    package var key: UnsafeRawBufferPointer { wire.key }
    package var body: UnsafeRawBufferPointer { wire.value }
    package var content: ContentView { ContentView(wire) }
    /// The caller's encoded trace context, which is empty if the call is not traced.
    package var trace: UnsafeRawBufferPointer { wire.trace }

    /// How long the sender waits, or nil if it has set no limit.
    package var timeout: TimeSpan? { wire.timeout }

    /// The time at which the sender gives up, assuming that the message has just arrived.
    package var deadline: MonotonicTime {
        guard let timeout else { return .distantFuture }
        return ClusterClock.monotonicNow + timeout
    }

    /// The latest time at which a write may be stamped.
    package var writeLimit: WallTime { wire.writeLimit }
}
