package import PeerCacheCore

/// A gossip update about one member. It carries the member's table entry, but omits the record if the receiver should already have it.
package struct MemberUpdate: Hashable, Sendable {
    package var id: PeerID
    package var incarnation: UInt32
    package var status: MemberStatus
    /// The cause of death, which is set if and only if `status` is `dead`.
    package var cause: DeathCause?
    /// See ``Member/since``.
    package var since: UInt64
    /// The record's ``MemberRecord/hlc``. If the receiver's copy of the record has the same value, that copy is up to date.
    package var recordTimestamp: UInt64
    /// For a suspicion, the origin tag of the peer that found the member unresponsive. Each additional accuser counts as a confirmation.
    package var accuser: UInt32
    /// The full record, included if the receiver may lack it.
    package var record: MemberRecord?

    package init(_ member: Member, accuser: UInt32 = 0, withRecord: Bool) {
        id = member.record.id
        incarnation = member.record.incarnation
        status = member.status
        cause = member.cause
        since = member.since
        recordTimestamp = member.record.hlc
        self.accuser = accuser
        record = withRecord ? member.record : nil
    }

    package var encodedBytesBound: Int { 64 + (record?.encodedBytesBound ?? 0) }
}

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

/// A 128-bit hash of the member table. A peer sends it to start a full sync, in which two peers find and repair the differences between
/// their tables. The hash covers each member's ID and incarnation, and whether the member is placed, leaving or departed.
package struct TableDigest: Hashable, Sendable {
    package var low: UInt64
    package var high: UInt64
    /// Members that departed before this HLC reading are excluded.
    package var cutoff: UInt64

    package init(low: UInt64, high: UInt64, cutoff: UInt64) {
        self.low = low
        self.high = high
        self.cutoff = cutoff
    }
}

/// Lists the sender's members in one range of IDs, without their records. A full sync uses the list to decide which records to fetch.
package struct TableSummary: Hashable, Sendable {
    package struct Entry: Hashable, Sendable {
        package var id: PeerID
        package var incarnation: UInt32
        package var status: MemberStatus

        package init(id: PeerID, incarnation: UInt32, status: MemberStatus) {
            self.id = id
            self.incarnation = incarnation
            self.status = status
        }
    }

    package var from: PeerID
    /// The inclusive upper bound of the range.
    package var through: PeerID
    /// The entries in strictly ascending ID order. The decoder rejects any other order.
    package var entries: [Entry]
    /// Whether the summary lists every member that the sender knows in the range. If so, the receiver replies with a partial summary, which
    /// lists only the entries that were missing or outdated in this one.
    package var isComplete: Bool
    /// Members that departed before this HLC reading are excluded.
    package var cutoff: UInt64

    package init(from: PeerID, through: PeerID, entries: [Entry], isComplete: Bool, cutoff: UInt64) {
        self.from = from
        self.through = through
        self.entries = entries
        self.isComplete = isComplete
        self.cutoff = cutoff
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
    case ranges(cutoff: UInt64, sums: [UInt64])
    case summary(TableSummary)
    /// Requests these members' entries. The receiver responds with `sync`.
    case fetch([PeerID])
    /// The entries requested by a `fetch`.
    case sync([Member])
    /// Reports that the sender could not connect to the receiver's advertised address.
    case unreachable(PeerAddress)
}
