/// The reason why a request to a peer got no response.
package enum PeerCallError: Error, Hashable, Sendable {
    /// No response arrived before the deadline, or the caller gave up on a sick peer. The request may have been executed.
    case timedOut
    /// The connection closed. The request may have been executed.
    case closed
    /// One of the connection's queues is full. The request was not sent.
    case overloaded
    /// The response's value exceeds this peer's size limit, which is lower than the sender's. A retry would fail too.
    case responseTooLarge
    /// The calling task was cancelled.
    case cancelled
    /// There is no connection to the peer. The request was not sent.
    case unreachable
}
