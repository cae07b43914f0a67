package import PeerCacheCore

/// An error thrown if the listen address is in use or does not belong to this host.
package struct BindError: Error, Sendable {
    package let address: PeerAddress
    package let underlying: any Error
}

/// An error thrown if a transport is started on event loops that have been shut down.
package struct EventLoopShutDownError: Error, Sendable, CustomStringConvertible {
    package var description: String { "eventLoopGroup has been shut down; shut it down only after the peer has stopped" }
}
