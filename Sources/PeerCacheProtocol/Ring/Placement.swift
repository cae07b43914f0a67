package import PeerCacheCore

/// The limit that was exceeded when building a placement.
package enum PlacementError: Error, Hashable, Sendable {
    /// `ranks` must lie in 1...7.
    case ranks(Int)
    /// The table's 16-bit indices allow at most 65,535 members.
    case members(Int)
}

/// Assigns each slot an ordered list of peers, starting with its owner. A placement is immutable, and depends only on the member set.
///
/// A peer's position in a slot's list is its *rank*. Computing a longer list never changes the start of the list. Peers therefore agree on
/// the order even if they use different numbers of replicas. `PlacementBuilder` describes the rules.
package struct Placement: Sendable {
    /// A digest of the member table, supplied by the caller. The table includes departed members. The digest therefore does not return to
    /// its earlier value when a member joins and then leaves.
    package var digest: UInt64
    /// All members, including those with weight zero, sorted by ID. A member index is a position in this array.
    package let members: [PlacementMember]
    /// The number of peers per slot, in `0...7`. It is less than the requested number if too few members have a nonzero weight.
    package let ranks: Int
    /// The member index for each slot and rank, at position `slot * ranks + rank`. Every position is filled.
    private let table: ContiguousArray<UInt16>
    /// The number of slots that each member owns, in the order of ``members``. Every snapshot and metrics report needs it.
    package let ownedSlotCounts: [Int]

    package static let ranksMax = 7

    package static let empty = Placement(digest: 0, members: [], ranks: 0, table: [], ownedSlotCounts: [])

    /// Builds the placement of a member set. The order of `members` does not matter, and only one entry is used for each ID.
    /// - Parameters:
    ///   - digest: The digest to store. It does not affect the result.
    ///   - ranks: The number of replicas per slot, including the owner, in `1...7`.
    /// - Throws: ``PlacementError`` if `ranks` or the number of members is out of bounds.
    /// - Complexity: O(slots × min(members, 16)) in time and memory, regardless of the weights.
    package static func build(members: [PlacementMember], digest: UInt64, ranks: Int) throws(PlacementError) -> Placement {
        guard (1...ranksMax).contains(ranks) else {
            throw .ranks(ranks)
        }
        guard members.count <= Int(UInt16.max) else {
            throw .members(members.count)
        }

        var sorted: [PlacementMember] = []
        for member in members.sorted(by: precedes) where sorted.last?.id != member.id {
            sorted.append(member)
        }
        if sorted.count == 1, sorted[0].weight > 0 {
            return single(sorted[0], digest: digest)
        }

        var builder = PlacementBuilder(members: sorted, ranks: ranks)
        builder.run()
        return Placement(
            digest: digest,
            members: sorted,
            ranks: builder.ranks,
            table: builder.table,
            ownedSlotCounts: builder.ownedSlotCounts
        )
    }

    /// Returns a placement in which one member owns every slot. The member must have a nonzero weight.
    package static func single(_ member: PlacementMember, digest: UInt64) -> Placement {
        Placement(
            digest: digest,
            members: [member],
            ranks: 1,
            table: ContiguousArray(repeating: 0, count: Slot.count),
            ownedSlotCounts: [Slot.count]
        )
    }

    /// Orders members by ID. Duplicates are ordered by their other fields, so that the input order cannot affect the result.
    private static func precedes(_ left: PlacementMember, _ right: PlacementMember) -> Bool {
        (left.id, left.weight, left.zone) < (right.id, right.weight, right.zone)
    }
}

// MARK: Lookups

extension Placement {
    /// Whether no slot has an owner. This is the case when no member has a nonzero weight.
    package var isEmpty: Bool { ranks == 0 }

    /// Returns the member index of a key's owner, or `nil` if the placement is empty.
    /// - Parameter hash: The key's 64-bit hash, whose top 14 bits select the slot.
    /// - Complexity: O(1). It takes one shift and one load, and neither locks nor allocates.
    package func ownerIndex(hash: UInt64) -> Int? {
        isEmpty ? nil : Int(table[Slot(hash: hash).index * ranks])
    }

    /// Returns the slot's owner in constant time, or `nil` if the placement is empty.
    package func owner(of slot: Slot) -> PeerID? {
        isEmpty ? nil : members[Int(table[slot.index * ranks])].id
    }

    /// Returns the slots that a peer owns, in ascending order. This is O(slots).
    package func slots(ownedBy peer: PeerID) -> [Slot] {
        Slot.all.filter { owner(of: $0) == peer }
    }

    /// Returns the slots that had another owner in an earlier placement, in ascending order. This is O(slots).
    package func slots(movedSince old: Placement) -> [Slot] {
        Slot.all.filter { owner(of: $0) != old.owner(of: $0) }
    }

    /// Returns a new array of up to `copies` distinct peers of the slot, starting with the owner.
    package func peers(of slot: Slot, copies: Int) -> [PeerID] {
        peerIndices(of: slot, copies: copies).map { members[Int($0)].id }
    }

    /// Like ``peers(of:copies:)``, but returns indices into ``members``, in constant time and without allocating.
    package func peerIndices(of slot: Slot, copies: Int) -> ArraySlice<UInt16> {
        let start = slot.index * ranks
        let count = min(max(copies, 0), ranks)
        return table[start..<start + count]
    }

    /// Returns the last element of ``peers(of:copies:)``, in constant time and without allocating.
    func lastPeer(of slot: Slot, copies: Int) -> PeerID? {
        let count = min(copies, ranks)
        guard count > 0 else { return nil }
        return members[Int(table[slot.index * ranks + count - 1])].id
    }

    /// Whether the member at `index` is among the slot's first `copies` (1 to 7) peers. This is O(ranks) and does not allocate.
    package func isReplica(_ index: Int, of slot: Slot, copies: Int) -> Bool {
        rank(of: index, in: slot) < copies
    }

    /// Returns the member's rank in the slot, which is 0 for the owner and 255 if it is not listed. This is O(ranks) and does not allocate.
    package func rank(of index: Int?, in slot: Slot) -> UInt8 {
        guard let index else { return .max }
        var rank = 0
        while rank < ranks {  // This runs for every slot, and iterating over a range is slow in an unoptimised build.
            if Int(table[slot.index * ranks + rank]) == index {
                return UInt8(rank)
            }
            rank += 1
        }
        return .max
    }

    /// Returns a peer's position in ``members`` by binary search, or `nil` if it is not a member.
    package func index(of id: PeerID) -> Int? {
        let index = members.partitioningIndex { $0.id >= id }
        guard index < members.count, members[index].id == id else { return nil }
        return index
    }

    /// Counts each member's slots at one rank, in the order of ``members``. All counts are zero for an unused rank. This is O(slots).
    package func slotCounts(rank: Int) -> [Int] {
        var counts = [Int](repeating: 0, count: members.count)
        guard rank >= 0, rank < ranks else { return counts }
        for position in stride(from: rank, to: table.count, by: ranks) {
            counts[Int(table[position])] += 1
        }
        return counts
    }
}
