package import PeerCacheCore

/// A discovered address at which another instance may be running, although this peer cannot connect to it.
package struct UnreachedAddress: Hashable, Sendable {
    /// How the latest dial has failed.
    package enum Cause: Hashable, Sendable {
        case timedOut
        case refused
        case foreign(ForeignReason)
    }

    package let address: PeerAddress
    package let cause: Cause
}
