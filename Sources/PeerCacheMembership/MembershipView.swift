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

    package init(me: PeerID, members: [Member], version: UInt64, digest: UInt64) {
        self.me = me
        self.members = members
        self.version = version
        self.digest = digest
    }

    /// The records that the placement is built from, in ID order: `alive` and `suspect` members with a weight above 0. O(members).
    package var placed: [MemberRecord] {
        members.compactMap { member in
            guard member.status.isPlaced, member.record.weight > 0 else { return nil }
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

extension Member {
    /// An arbitrary constant (2^64 divided by the golden ratio) that makes the second checksum independent of the first.
    private static let secondDigestSeed: UInt64 = 0x9E37_79B9_7F4A_7C15

    /// This member's contribution to ``MembershipView/digest``. It is the XXH3-64 hash of the ID (high word first), the incarnation and the
    /// status. The status is hashed as 0 for `alive` or `suspect`, 1 for `leaving`, and 2 for `left` or `dead`.
    package var digestPart: UInt64 { hash(seed: 0) }

    /// This member's contribution to a second checksum. A full sync compares both checksums, which together form a 128-bit hash.
    package var secondDigestPart: UInt64 { hash(seed: Self.secondDigestSeed) }

    private func hash(seed: UInt64) -> UInt64 {
        // The status takes the lowest byte.
        let incarnationAndStatus = (UInt64(record.incarnation) << UInt8.bitWidth) | status.syncRank
        let words = (record.id.high.littleEndian, record.id.low.littleEndian, incarnationAndStatus.littleEndian)
        return withUnsafeBytes(of: words) { publicHash($0, seed: seed) }
    }
}
