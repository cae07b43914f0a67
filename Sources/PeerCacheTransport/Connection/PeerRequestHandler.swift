package import PeerCacheCore
package import PeerCacheProtocol

/// Serves the requests that the transport receives. Its methods run on event loops, so they must respond immediately or start a task.
package protocol PeerRequestHandler: Sendable {
    /// Handles a request, whose pointers are valid only during the call. Unless its ID is 0, call ``PeerConnection/respond(_:large:)``.
    func handle(_ request: WireRequest, on connection: PeerConnection)
    /// Called when the peer has cancelled a request.
    func cancelled(requestID: UInt64, on connection: PeerConnection)
    func invalidated(_ invalidation: WireInvalidation, by peer: PeerID)
    /// Called twice, before and after callers can look up the connection. Messages posted in the first call are sent before any request.
    func opened(_ connection: PeerConnection)
    func closed(_ connection: PeerConnection)
}

extension PeerRequestHandler {
    package func opened(_: PeerConnection) {}
}
