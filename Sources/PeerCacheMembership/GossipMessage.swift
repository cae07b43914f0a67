package import PeerCacheCore

/// A message of the membership protocol. It has no sender field, because the connection's authenticated peer is the sender.
package enum GossipMessage: Hashable, Sendable {
    /// A probe, which expects an `ack` on the same connection. A ping that reports the receiver as suspect or dead is called a challenge.
    case ping(sequence: UInt64, placement: UInt64, updates: [MemberUpdate])
    case ack(sequence: UInt64, placement: UInt64, updates: [MemberUpdate])
    /// A response to `relay`, which reports that the target has not answered the relayed ping yet.
    case nack(sequence: UInt64, updates: [MemberUpdate])
    /// Asks the receiver to ping the target and forward its response.
    case relay(sequence: UInt64, target: PeerID, updates: [MemberUpdate])
    case updates(placement: UInt64, [MemberUpdate])
    case accusation(Accusation)
    /// Starts a full sync. If the tables differ, the receiver responds with `summary` or `ranges`.
    case digest(TableDigest)
    /// Checksums for 64 equal ID ranges. The receiver responds with a `summary` of the ranges that differ.
    case ranges(cutoff: ClockReading, sums: [UInt64])
    case summary(TableSummary)
    /// Requests these members' entries. The receiver responds with `sync`.
    case fetch([PeerID])
    /// The entries requested by a `fetch`.
    case sync([Member])
    /// Reports that the sender could not connect to the receiver's advertised address.
    case unreachable(PeerAddress)
}
