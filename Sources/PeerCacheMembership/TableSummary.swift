package import PeerCacheCore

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

        init(_ member: Member) {
            self.init(id: member.record.id, incarnation: member.record.incarnation, status: member.status)
        }

        /// Whether a table that has the `other` entry needs this one.
        func supersedes(_ other: Entry) -> Bool {
            if other.status == .left {
                return false
            }
            if status == .left {
                return true
            }
            if incarnation != other.incarnation {
                return incarnation > other.incarnation
            }
            return status.syncRank > other.status.syncRank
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
    package var cutoff: ClockReading

    package init(from: PeerID, through: PeerID, entries: [Entry], isComplete: Bool, cutoff: ClockReading) {
        self.from = from
        self.through = through
        self.entries = entries
        self.isComplete = isComplete
        self.cutoff = cutoff
    }
}
