package import PeerCacheCore
package import PeerCacheProtocol

/// Serves the requests that the transport receives. Its methods run on event loops, so they must respond immediately or start a task.
package protocol MessageHandler: AnyObject, Sendable {
    /// Handles a request, and responds through ``IncomingMessage/reply``. The message's bytes are valid only during this call.
    func handle(_ message: IncomingMessage)
    /// Called when the peer has cancelled a request.
    func cancelled(requestID: UInt64, on connection: PeerConnection)
    /// Called when an owner reports that near-cache entries are stale.
    func invalidated(_ invalidation: WireInvalidation, by peer: PeerID)
    /// Called twice for a new connection: before it is added to the connection directory, and again afterwards. No other code can use the
    /// connection during the first call, so messages posted in that call are sent before any request.
    func opened(_ connection: PeerConnection)
    /// Called after the connection has closed and its pending calls have failed.
    func closed(_ connection: PeerConnection)
}

extension MessageHandler {
    package func opened(_: PeerConnection) {}
}
