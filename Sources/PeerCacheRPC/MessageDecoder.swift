/// Serves the typed requests of other peers. Its methods are called on event loops, like the methods of ``PeerRequestHandler``.
package protocol MessageHandler: AnyObject, Sendable {
    func handle(_ message: IncomingMessage)
    func cancelled(requestID: UInt64, on connection: PeerConnection)
    func invalidated(_ invalidation: WireInvalidation, by peer: PeerID)
    func opened(_ connection: PeerConnection)
    func closed(_ connection: PeerConnection)
}

/// Decodes the transport's requests and passes them to a ``MessageHandler``. The handler runs within the caller's trace.
package final class MessageDecoder: PeerRequestHandler {
    private let handler: any MessageHandler

    package init(_ handler: any MessageHandler) {
        self.handler = handler
    }

    package func handle(_ request: WireRequest, on connection: PeerConnection) {
        continueTrace(request.trace) { handler.handle(IncomingMessage(request, on: connection)) }
    }

    package func cancelled(requestID: UInt64, on connection: PeerConnection) {
        handler.cancelled(requestID: requestID, on: connection)
    }

    package func invalidated(_ invalidation: WireInvalidation, by peer: PeerID) {
        handler.invalidated(invalidation, by: peer)
    }

    package func opened(_ connection: PeerConnection) {
        handler.opened(connection)
    }

    package func closed(_ connection: PeerConnection) {
        handler.closed(connection)
    }
}
