internal import PeerCacheCore

/// Applies a new placement to every slot.
extension ReplicaMachine {
    mutating func move(to next: Placement, present nextPresent: [PeerID], copies nextCopies: [Int], _ effects: inout [Effect]) {
        let oldPlacement = placement
        let copiesBefore = copies
        let presentBefore = Set(present)  // The set is used only for lookups.
        placement = next
        present = nextPresent
        copies = nextCopies.sorted()
        let joined = present.filter { !presentBefore.contains($0) }
        let isPresent = Set(present).contains
        newMembers = newMembers.filter(isPresent) + joined
        previousOwners = previousOwners.filter(isPresent)
        missed.removeAll { peer, _ in !isPresent(peer) }
        pendingComparisons.removeAll { peer, _ in !isPresent(peer) }
        // Cancel all polls and transfers, because they are valid only under the placement in which they started.
        polls = SortedMap()
        sources = SortedMap()

        // While slots have no owner, their copies miss invalidations and could later serve outdated values. The copies are therefore marked
        // as stale after a long gap. A short gap is tolerated, because it is normal when the only peer is being replaced.
        let wasOwnerlessTooLong = ownerlessSince.map { now - $0 > configuration.ownerlessLimit } ?? false
        ownerlessSince = next.isEmpty ? ownerlessSince ?? now : nil

        let index = next.index(of: me)
        let maxCopiesBefore = copiesBefore.last ?? 0
        var replicated: [Slot] = []
        for slot in Slot.all {
            let oldRank = states[slot].rank
            let newRank = next.rank(of: index, in: slot)
            let oldOwner = oldPlacement.owner(of: slot)
            let hasNewOwner = oldOwner != next.owner(of: slot)
            let hadCopy = states[slot].copy != nil
            states[slot].rank = newRank
            if newRank < maxCopies, states[slot].copy == nil {
                states[slot].copy = SlotCopy(origin: origin, rank: newRank)
                effects.append(.store(slot, .adopt))
            }
            // The slot is moving away from another peer, which may have accepted writes that this peer's copy lacks.
            if hasNewOwner, oldRank != 0 {
                states[slot].copy?.isLastOwner = false
            }
            if wasOwnerlessTooLong, hadCopy {
                states[slot].copy?.isStale = true
                states[slot].copy?.wasReplicaThroughout = false
            }
            let gainsCaches =
                oldRank < maxCopiesBefore ? newRank < oldRank && hasCaches(between: newRank, and: oldRank) : newRank < maxCopies
            if gainsCaches || next.isEmpty {
                states[slot].needsTransfer = true
            }

            if newRank == 0 {
                if let oldOwner, oldRank != 0, !previousOwners.contains(oldOwner), isPresent(oldOwner) {
                    previousOwners.append(oldOwner)
                }
                if states[slot].phase != .owner {
                    enter(.takingOver, slot, &effects)
                }
            } else if states[slot].copy == nil {
                if states[slot].published != .unavailable {
                    enter(.absent, slot, &effects)
                }
            } else if states[slot].phase != .replica || hasNewOwner || newRank != oldRank || newRank >= maxCopies {
                replicated.append(slot)
            }
        }
        awaitOwner(of: replicated, &effects)

        // A member that started before this peer's group was founded may belong to an older group, whose copies win a merge. Stop serving
        // until that member has reported its copies. Otherwise this peer could serve values that the merge is about to replace.
        let isMergingWithOlderGroup = joined.contains { peer in startTime(of: peer).map { $0 < origin } ?? false }
        if isMergingWithOlderGroup {
            retakeOwnedSlots(&effects)
        } else {
            restartTakeover(&effects)
        }
    }

    /// Whether a peer at rank `lower` stores some cache that a peer at rank `higher` does not store. A rank is an index into a slot's
    /// preference list, so `lower` is closer to the owner. For example, a cache with `copies: 2` is stored at ranks 0 and 1, but not at 2.
    func hasCaches(between lower: UInt8, and higher: UInt8) -> Bool {
        copies.contains { lower < $0 && $0 <= higher }
    }

    /// The clock reading at which a member of the placement started.
    func startTime(of peer: PeerID) -> UInt64? {
        guard let index = placement.index(of: peer), placement.members[index].started > 0 else { return nil }
        return placement.members[index].started
    }
}
