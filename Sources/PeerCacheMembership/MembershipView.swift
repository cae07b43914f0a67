package import PeerCacheCore

/// An immutable snapshot of the member table, from which the placement is built. It is cheap to copy.
package struct MembershipView: Hashable, Sendable {
    /// The peer that took the snapshot.
    package let me: PeerID
    /// All members in ID order, including this peer and the members that departed in the last 24 hours.
    package let members: [Member]
    /// A local counter that increases with each change to the table. It cannot be compared between peers.
    package let version: UInt64
    /// A 64-bit hash of the table, which identifies the placement built from it. The hash is the sum of every member's `digestPart`, so
    /// peers with equal tables have equal digests, regardless of the order in which they received the updates.
    package let digest: UInt64
    /// The members that were declared dead for not responding, and at whose addresses this peer has since reached another process.
    package let restarted: [PeerID]

    package init(me: PeerID, members: [Member], version: UInt64, digest: UInt64, restarted: [PeerID] = []) {
        self.me = me
        self.members = members
        self.version = version
        self.digest = digest
        self.restarted = restarted
    }

    /// The records that the placement is built from, in ID order: `alive` and `suspect` members with a weight above 0. O(members).
    package var placed: [MemberRecord] {
        members.compactMap { member in
            guard member.status.isPlaced, member.record.weight > 0 else { return nil }
            return member.record
        }
    }

    /// The ``placed`` members and those that withhold their weight, in ID order. O(members).
    package var potentialOwners: [MemberRecord] {
        members.compactMap { member in
            guard member.status.isPlaced, member.record.weight > 0 || member.record.withholdsWeight else { return nil }
            return member.record
        }
    }

    /// Looks up a member by binary search. O(log members).
    package func member(_ id: PeerID) -> Member? {
        let index = members.partitioningIndex { $0.record.id >= id }
        guard index < members.count, members[index].record.id == id else { return nil }
        return members[index]
    }
}
