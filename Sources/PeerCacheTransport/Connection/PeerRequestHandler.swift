package import PeerCacheCore
package import PeerCacheProtocol

/// Serves the requests that the transport receives. Its methods run on event loops, so they must respond immediately or start a task.
package protocol PeerRequestHandler: AnyObject, Sendable {
    /// Handles a request. Reply with ``PeerConnection/respond(_:large:)``. A request with ID 0 expects no response. The request's pointers
    /// are valid only during this call.
    func handle(_ request: WireRequest, on connection: PeerConnection)
    /// Called when the peer has cancelled a request.
    func cancelled(requestID: UInt64, on connection: PeerConnection)
    func invalidated(_ invalidation: WireInvalidation, by peer: PeerID)
    /// Called twice for a new connection: before it is added to the connection directory, and again afterwards. No other code can use the
    /// connection during the first call, so messages posted in that call are sent before any request.
    func opened(_ connection: PeerConnection)
    func closed(_ connection: PeerConnection)
}

extension PeerRequestHandler {
    package func opened(_: PeerConnection) {}
}
