/// The sizes of the three handshake messages, in bytes. Each side reads exactly this much, because any further bytes belong to frames.
package enum HandshakeSize {
    package static let hello = 128
    package static let answer = 128
    package static let finish = 32
}

/// The role that a process declares in the handshake, which determines the messages that it may send.
package enum PeerRole: UInt8, Sendable, Hashable {
    /// A member, which holds slots and takes part in gossip.
    case peer = 1
    /// A client that reads, writes and removes values. It holds no slots and is not in the member table.
    case observer = 2
}

/// A bit set of frame encryption algorithms. The hello lists those that the dialer supports, and the answer selects at most one.
package struct FrameCiphers: OptionSet, Sendable, Hashable {
    package var rawValue: UInt8

    package init(rawValue: UInt8) {
        self.rawValue = rawValue
    }

    package static let aes256GCM = FrameCiphers(rawValue: 1)
}

/// The reason why a hello was rejected. It is unauthenticated and can be forged, so nothing important may depend on it.
package enum HandshakeRefusal: UInt8, Sendable, Hashable {
    /// The listener does not know the key ID.
    case secret = 2
    case cluster = 3
    /// The two sides have no version in common, or no cipher in common.
    case version = 4
    // The value 5 is reserved, because older protocol versions use it.
    /// The listener requires TLS, but the dialer does not use it.
    case encryption = 6
    /// The listener accepts none of the names in the dialer's certificate.
    case certificate = 7
}
