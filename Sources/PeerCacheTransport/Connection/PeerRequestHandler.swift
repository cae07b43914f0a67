package import PeerCacheCore
package import PeerCacheProtocol

/// Serves the requests of other peers. Called on event loops: answer at once or hand the work to a task.
package protocol PeerRequestHandler: Sendable {
    /// The request's pointers are valid during the call. Answer with ``PeerConnection/respond(_:large:)`` under its id, unless that is 0.
    func handle(_ request: WireRequest, on connection: PeerConnection)
    /// The caller of a request no longer waits.
    func cancelled(requestID: UInt64, on connection: PeerConnection)
    func invalidated(_ invalidation: WireInvalidation, by peer: PeerID)
    /// Called before others can use the connection, and once more after that: what is posted first arrives before all requests.
    func opened(_ connection: PeerConnection)
    func closed(_ connection: PeerConnection)
}

extension PeerRequestHandler {
    package func opened(_: PeerConnection) {}
}
