internal import PeerCacheCore

/// Applies a new placement to every slot.
extension ReplicaMachine {
    /// The facts about a placement change that are the same for every slot.
    private struct PlacementChange {
        let old: Placement
        let new: Placement
        /// This peer's member index in the new placement.
        let ownIndex: Int?
        let oldMaxCopies: Int
        let presentPeers: Set<PeerID>  // Used only for lookups.
        /// Whether the slots had no owner for so long that the copies count as stale.
        let marksCopiesStale: Bool
    }

    mutating func move(to next: Placement, present nextPresent: [PeerID], copies nextCopies: [Int], _ effects: inout [Effect]) {
        let change = PlacementChange(
            old: placement,
            new: next,
            ownIndex: next.index(of: me),
            oldMaxCopies: maxCopies,
            presentPeers: Set(nextPresent),
            marksCopiesStale: hasBeenOwnerlessTooLong
        )
        let presentBefore = Set(present)  // Used only for lookups.
        let joined = nextPresent.filter { !presentBefore.contains($0) }

        placement = next
        present = nextPresent
        copies = nextCopies.sorted()
        forgetMembers(except: change.presentPeers)
        newMembers += joined
        unmetMembers += joined
        let joinTime = now.reading
        for peer in joined {
            joinTimes[peer] = joinTime
        }
        // Cancel all polls and transfers, because they are valid only under the placement in which they started.
        polls = SortedMap()
        sources = SortedMap()
        plannedSources = SortedMap()
        updateYielding(after: change.old, hasLostMember: !presentBefore.isSubset(of: change.presentPeers))

        if !next.isEmpty {
            ownerlessSince = nil
        } else if ownerlessSince == nil {
            ownerlessSince = now
        }

        var replicated: [Slot] = []
        for slot in Slot.all {
            let mustAwaitOwner = move(slot, for: change, &effects)
            if mustAwaitOwner {
                replicated.append(slot)
            }
        }
        awaitOwner(of: replicated, &effects)
        postponeReleasePolls(after: change.old)

        // A member that started before this peer's group was founded may belong to an older group, whose copies win a merge. Stop serving
        // until that member has reported its copies. Otherwise this peer could serve values that the merge is about to replace.
        if joined.contains(where: startedBeforeOrigin) {
            effects.append(.repeatInvalidations(since: origin, isYounger: false))
            retakeOwnedSlots(&effects)
        } else {
            restartTakeover(&effects)
        }
    }

    /// While slots have no owner, their copies miss invalidations and could later serve outdated values. The copies are therefore marked
    /// as stale after a long gap. A short gap is tolerated, because it is normal when the only peer is being replaced.
    private var hasBeenOwnerlessTooLong: Bool {
        guard let ownerlessSince else { return false }
        return now - ownerlessSince > configuration.ownerlessLimit
    }

    private mutating func forgetMembers(except presentPeers: Set<PeerID>) {
        newMembers.removeAll { !presentPeers.contains($0) }
        unmetMembers.removeAll { !presentPeers.contains($0) }
        previousOwners.removeAll { !presentPeers.contains($0) }
        handoffs.incoming.removeAll { peer, _ in !presentPeers.contains(peer) }
        joinTimes.removeAll { peer, _ in !presentPeers.contains(peer) }
        missed.removeAll { peer, _ in !presentPeers.contains(peer) }
        pendingComparisons.removeAll { peer, _ in !presentPeers.contains(peer) }
    }

    /// Gives this peer its new role in one slot.
    /// - Returns: Whether this peer has a copy, and must wait for the slot's owner.
    private mutating func move(_ slot: Slot, for change: borrowing PlacementChange, _ effects: inout [Effect]) -> Bool {
        let oldRank = states[slot].rank
        let newRank = change.new.rank(of: change.ownIndex, in: slot)
        // In a large cluster, this peer has no part in most slots.
        if newRank >= maxCopies, newRank != Rank.owner, states[slot].isUnused {
            states[slot].rank = newRank
            return false
        }
        let oldOwner = change.old.owner(of: slot)
        let hasNewOwner = oldOwner != change.new.owner(of: slot)
        let hadCopy = states[slot].copy != nil

        if hasNewOwner {
            recordHandoff(of: slot, from: oldOwner, newRank: newRank)
        }
        states[slot].rank = newRank
        if newRank < maxCopies, !hadCopy {
            states[slot].copy = SlotCopy(origin: origin, rank: newRank)
            effects.append(.store(slot, .adopt))
        }
        // The slot is moving away from another peer, which may have accepted writes that this peer's copy lacks.
        if hasNewOwner, oldRank != Rank.owner {
            states[slot].copy?.isLastOwner = false
        }
        if change.marksCopiesStale, hadCopy {
            states[slot].copy?.staleness = .possiblyReplaced
        }

        let gainsCaches = gainsCaches(from: oldRank, to: newRank, oldMaxCopies: change.oldMaxCopies)
        if gainsCaches || change.new.isEmpty {
            states[slot].needsTransfer = true
        }

        if newRank == Rank.owner {
            if let oldOwner, oldRank != Rank.owner {
                addPreviousOwner(oldOwner, ifIn: change.presentPeers)
            }
            let wasFirstReplica = oldRank == Rank.firstReplica && states[slot].published == .replica
            if wasFirstReplica, let oldOwner, !change.presentPeers.contains(oldOwner) {
                enter(.takingOver, slot, as: .promotedReplica, &effects)
            } else if states[slot].phase != .owner {
                enter(.takingOver, slot, &effects)
            }
            return false
        }
        if states[slot].copy == nil {
            if states[slot].published != .unavailable {
                enter(.absent, slot, &effects)
            }
            return false
        }
        let keepsRole = !hasNewOwner && newRank == oldRank && newRank < maxCopies
        return states[slot].phase != .replica || !keepsRole
    }

    /// Whether a better rank makes this peer a replica of caches with fewer copies, whose entries it does not have yet.
    private func gainsCaches(from oldRank: UInt8, to newRank: UInt8, oldMaxCopies: Int) -> Bool {
        let wasReplica = oldRank < oldMaxCopies
        guard wasReplica else { return newRank < maxCopies }
        return newRank < oldRank && hasCaches(between: newRank, and: oldRank)
    }

    private mutating func addPreviousOwner(_ owner: PeerID, ifIn presentPeers: Set<PeerID>) {
        if !previousOwners.contains(owner), presentPeers.contains(owner) {
            previousOwners.append(owner)
        }
    }

    /// Whether a peer at rank `lower` stores some cache that a peer at rank `higher` does not store. A rank is an index into a slot's
    /// preference list, so `lower` is closer to the owner. For example, a cache with `copies: 2` is stored at ranks 0 and 1, but not at 2.
    func hasCaches(between lower: UInt8, and higher: UInt8) -> Bool {
        copies.contains { count in
            Rank.isStored(copies: count, at: lower) && !Rank.isStored(copies: count, at: higher)
        }
    }

    /// Whether a member of the placement is known to have started before this peer's group was founded.
    private func startedBeforeOrigin(_ peer: PeerID) -> Bool {
        guard let index = placement.index(of: peer) else { return false }
        let started = placement.members[index].started
        return started > .zero && started < origin
    }
}
