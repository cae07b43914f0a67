package import PeerCacheCore

/// An entry in the member table, which combines a peer's record with its status.
package struct Member: Hashable, Sendable {
    package var record: MemberRecord
    package var status: MemberStatus
    /// The cause of death, which is set if and only if `status` is `dead`.
    package var cause: DeathCause?
    /// The HLC reading at which the member was declared `dead` or `left`, or 0 for other statuses. The member is purged at the first full
    /// hour that is 24 hours or more after this reading. The reading is gossiped, so that all peers purge the member at the same moment.
    package var since: ClockReading

    package init(_ record: MemberRecord, status: MemberStatus, cause: DeathCause? = nil, since: ClockReading = .zero) {
        self.record = record
        self.status = status
        self.cause = cause
        self.since = since
    }
}

extension Collection<Member> {
    /// The members that have not been replaced by another live member at the same address, as happens after a restart. O(members).
    package var withoutSuccessor: [Member] {
        var liveMemberByAddress: [PeerAddress: PeerID] = [:]  // Never iterated, so its order cannot affect determinism.
        for member in self where member.status == .alive {
            liveMemberByAddress[member.record.address] = member.record.id
        }
        return filter { member in
            guard let liveMember = liveMemberByAddress[member.record.address] else { return true }
            return liveMember == member.record.id
        }
    }
}

extension Member {
    /// Decides which status wins if two entries have the same incarnation. `leaving` must outrank `suspect`, because suspects own slots and
    /// leaving members do not. Otherwise, suspecting a leaving member would assign slots to it again.
    private var rank: Int {
        switch status {
        case .alive:
            0
        case .suspect:
            1
        case .leaving:
            2
        case .dead:
            3
        case .left:
            4
        }
    }

    /// The HLC reading at which the member left, or zero if it has not left.
    private var leftAt: ClockReading { status == .left ? since : .zero }

    /// Whether a table that has purged the members that departed before `cutoff` still lists this member.
    func isListed(cutoff: ClockReading) -> Bool {
        status.isPresent || since >= cutoff
    }

    /// Merges two entries for the same member. `left` always wins. Otherwise the higher incarnation wins, and then the higher `rank`.
    /// Merging is commutative and idempotent, so tables converge regardless of message order.
    ///
    /// If two processes share an ID, they can issue different records with the same incarnation. The merge then keeps the record that
    /// arrived first, and ``GossipMachine/handleUpdateAboutSelf(_:)`` resolves the conflict.
    func merged(with other: Member) -> Member {
        let newer = other.record.incarnation > record.incarnation ? other : self
        if status == .left || other.status == .left {
            return Member(newer.record, status: .left, since: max(leftAt, other.leftAt))
        }
        if record.incarnation != other.record.incarnation {
            return newer
        }
        // If two peers both declared the member dead, use the later timestamp, so that all peers purge the member at the same hour.
        let local = (rank, since, cause?.rawValue ?? 0)
        let remote = (other.rank, other.since, other.cause?.rawValue ?? 0)
        let winner = remote > local ? other : self
        return Member(record, status: winner.status, cause: winner.cause, since: winner.since)
    }
}
