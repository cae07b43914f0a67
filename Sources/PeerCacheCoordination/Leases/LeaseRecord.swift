/// The stored state of a claim or of a singleton's lease.
///
/// Peers exchange it as JSON and compare its type name. To stay compatible, do not rename the type, and add only optional properties.
struct LeaseRecord: Codable, Equatable, Sendable {
    /// The ID of the holder's peer.
    var peer: String
    /// A random number by which the holder recognizes its own record.
    var claimant: UInt64
    var token: Int64
    /// The number of renewals. It makes each renewal visible to the instances that are waiting for the lease.
    var renewals = 0
    var isReleased = false
    /// Whether a singleton's holder is an observer without `allowingObservers()`. It is nil in claims.
    var isRestricted: Bool?
    /// What the holder of a change feed keeps fresh. It is nil in other leases.
    var feed: FeedCoverage?
}
