package import PeerCacheCore
package import PeerCacheMembership

/// An owner's notice that some near-cache entries are stale.
package struct WireInvalidation: Hashable, Sendable {
    package enum Subject: Hashable, Sendable {
        /// The entry for the key with this hash is stale if it is older than the stamp.
        case key(hash: UInt64, below: Stamp)
        /// All entries that came from the sender are stale.
        case everything
    }

    package var subject: Subject
    /// The sequence number. Each sender numbers its invalidations to each receiver consecutively.
    package var number: UInt64

    package init(_ subject: Subject, number: UInt64) {
        self.subject = subject
        self.number = number
    }
}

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
