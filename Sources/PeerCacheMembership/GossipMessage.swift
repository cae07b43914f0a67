package import PeerCacheCore

/// A message in a crash vote, in which a member's watchers decide whether it has crashed.
package struct Accusation: Hashable, Sendable {
    /// The raw values are part of the wire format.
    package enum Step: UInt8, Hashable, Sendable {
        /// The member's address rejected the sender's dial. The receiver should check the member too.
        case accuse
        /// The sender has seen enough rejections to vote that the member crashed.
        case vote
        /// The member responded to the sender, so the crash vote is cancelled.
        case objection
    }

    package var step: Step
    package var subject: PeerID
    /// The subject's incarnation. The receiver ignores the message if it knows a higher one.
    package var incarnation: UInt32

    package init(_ step: Step, _ subject: PeerID, incarnation: UInt32) {
        self.step = step
        self.subject = subject
        self.incarnation = incarnation
    }
}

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
