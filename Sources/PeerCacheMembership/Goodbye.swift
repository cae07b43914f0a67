/// A peer that closes a connection deliberately sends this reason in its last frame. The raw values are part of the wire format.
package enum Goodbye: UInt8, Hashable, Sendable {
    /// The connection is not needed, or the sender no longer receives anything on it.
    case idle
    /// Both peers dialled, and only the connection opened by the peer with the lower ID is kept.
    case duplicate
    /// A newer connection has replaced this unresponsive one.
    case replaced
    /// The sender is leaving the cluster and has announced `left`.
    case leaving
    /// The receiver violated the protocol.
    case protocolError
    /// The two peers' clocks are too far apart.
    case clockSkew
}
