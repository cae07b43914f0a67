/// The reason why a handshake was rejected. The raw values are part of the wire format.
package enum ForeignReason: UInt8, Hashable, Sendable {
    /// The cluster names differ.
    case cluster
    /// The shared secrets differ.
    case secret
    /// The peers have no protocol version in common.
    case version
    /// The two peers' clocks are too far apart.
    case clock
    /// The process dialled itself.
    case isSelf
    /// The peers disagree on a setting that must be the same throughout the cluster.
    case settings
    /// The peer belongs to another region, which has its own cluster. Never sent on the wire.
    case region
    /// A web server responded, so the port probably belongs to the application. Never sent on the wire.
    case http
    /// Only one side uses TLS. Never sent on the wire.
    case encryption
    /// One side rejected the other's certificate. Never sent on the wire.
    case certificate
}
