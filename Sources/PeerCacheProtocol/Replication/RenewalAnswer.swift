/// How a member answers a request to renew another peer's ``OwnershipLease``. The raw value is sent to that peer.
package enum RenewalAnswer: UInt64, Sendable {
    /// The member serves, and counts the peer as part of its group. Peers of 0.7.0 always give this answer.
    case admits = 0
    /// The member votes for the lease, but does not serve.
    case votes = 1
    /// The peer is not one of the member's voters. Their votes together could otherwise make a second majority.
    case abstains = 2
}
