package import PeerCacheCore

/// A gossip update about one member. It carries the member's table entry, but omits the record if the receiver should already have it.
package struct MemberUpdate: Hashable, Sendable {
    /// The value of ``accuser`` if the update names no accuser.
    static let noAccuser: UInt32 = 0
    /// An upper bound on the encoded size of an update without a record.
    private static let fixedBytesBound = 64

    package var id: PeerID
    package var incarnation: UInt32
    package var status: MemberStatus
    /// The cause of death, which is set if and only if `status` is `dead`.
    package var cause: DeathCause?
    /// See ``Member/since``.
    package var since: ClockReading
    /// The record's ``MemberRecord/hlc``. If the receiver's copy of the record has the same value, that copy is up to date.
    package var recordTimestamp: ClockReading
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

    package var encodedBytesBound: Int { Self.fixedBytesBound + (record?.encodedBytesBound ?? 0) }
}
