package import PeerCacheMembership

/// One item of a frame.
package enum WireMessage {
    case hello(WireHello)
    case request(WireRequest)
    /// A request of a kind that this version does not know. Respond to it with `unsupported`.
    case unknownRequest(id: UInt64)
    case response(WireResponse)
    case chunk(id: UInt64, isResponse: Bool, bytes: UnsafeRawBufferPointer)
    case chunksAcknowledged(chunks: Int)
    case cancel(id: UInt64)
    case invalidation(WireInvalidation)
    case gossip(GossipMessage)
    case goodbye(Goodbye)
}
