package import PeerCacheCore

/// The transfers that bring this peer's copy of a slot up to date.
package struct TransferPlan: Hashable, Sendable {
    package struct Step: Hashable, Sendable {
        package var source: PeerID
        package var mode: BatchMode

        package init(_ source: PeerID, _ mode: BatchMode) {
            self.source = source
            self.mode = mode
        }
    }

    /// The steps in the order in which they run. Only the first one can be a replacement.
    package var steps: [Step] = []
    /// The caches whose local entries may be kept, or `nil` for all. It is set only if the local copy is stale.
    package var ownCoverage: StaleCoverage?
    /// The description of the local copy after the last step.
    package var result: SlotCopy
}

extension TransferPlan {
    /// Plans a takeover from the copies that all members have reported (`protocol.md, "Takeover"`).
    /// - Parameters:
    ///   - others: The other members' copies, in ID order.
    ///   - origin: The clock reading at which this peer's group was founded.
    ///   - clock: The current clock reading. It is higher than every stamp that the reporting members have seen.
    ///   - startTimes: The clock readings at which the members started. A group that was founded at a member's start began with no data.
    package init(
        takingOver own: SlotCopy,
        as me: PeerID,
        others: [(peer: PeerID, copy: SlotCopy)],
        origin: UInt64,
        clock: UInt64,
        startTimes: [UInt64] = []
    ) {
        var all = others
        all.append((me, own))
        for index in all.indices where all[index].copy.origin == 0 {
            all[index].copy.origin = origin
        }
        // A paused peer's copy is stale if other peers founded a new group during the pause. In this case the older group does not win.
        let successors = all.map(\.copy).filter { $0.isComplete && !$0.isDormant && !$0.isStale && !startTimes.contains($0.origin) }
        for index in all.indices where all[index].copy.isDormant && successors.contains(where: { $0.origin > all[index].copy.origin }) {
            all[index].copy.isStale = true
        }
        let own = all[all.count - 1].copy
        all.removeAll { !$0.copy.isComplete && $0.copy.isEmpty }

        let established = all.lazy.filter { !$0.copy.isStale }.map(\.copy.origin).min() ?? origin
        let base = Self.best(of: all.filter { $0.copy.origin == established })
        let baseTerm = base?.copy.term ?? 0
        let latestTerm = all.lazy.filter { $0.copy.origin == established }.map(\.copy.term).max() ?? 0
        // The last owner has every write, so the other copies have nothing to add.
        let isOrderly = base?.copy.isLastOwner == true && baseTerm == latestTerm

        /// Returns the clock reading at which a copy diverged from the oldest group's copies, or `nil` if it has not diverged.
        func divergence(of copy: SlotCopy) -> UInt64? {
            if copy.origin != established {
                return copy.origin
            }
            return copy.isLastOwner && copy.term < baseTerm ? baseTerm : nil
        }

        result = SlotCopy(origin: origin, term: max(clock, latestTerm &+ 1), isComplete: true, isLastOwner: true)
        if let base, base.peer != me, !(base.copy.isEmpty && own.isEmpty) {
            let mode: BatchMode =
                if !own.isStale, let since = divergence(of: own) {
                    .replaceDiverged(since: since)
                } else {
                    .replace(keepingSince: isOrderly || own.origin != established ? clock : baseTerm)
                }
            steps.append(Step(base.peer, mode))
        }
        let coverage: StaleCoverage
        if let base {
            coverage = .base(rank: base.copy.rank)
        } else {
            let staleCopies = all.map(\.copy).filter(\.isStale)
            coverage = StaleCoverage(of: staleCopies, origin: established, term: latestTerm)
        }

        // A stale copy from another group needs no coverage if there is a base, because the base replaces all its values.
        if own.isStale, base == nil || own.origin == established {
            ownCoverage = coverage
        }

        let rest = all.filter { $0.peer != me && $0.peer != base?.peer && !$0.copy.isEmpty }
        let stepsForBase = steps.count
        let contributors = rest.filter { !isOrderly && divergence(of: $0.copy) == nil }
        for (peer, copy) in contributors where !copy.isStale {
            // Replace an empty local copy instead of merging into it. In a merge, the batch's watermarks could reject its own entries.
            let isFirstCopy = coverage == .nothing && steps.isEmpty && (own.isEmpty || own.isStale)
            steps.append(Step(peer, isFirstCopy ? .replace(keepingSince: 0) : .merge(since: baseTerm)))
        }
        // Without a base, the watermarks of incomplete copies count too, because such a copy may have confirmed a write.
        for (peer, copy) in contributors where coverage != .nothing && (copy.isStale || base == nil) {
            steps.append(Step(peer, .mergeStale(since: baseTerm, coverage)))
        }
        // Merge the copies of former owners first, because they have the newest values. Later merges do not overwrite those values.
        for isLastOwner in [true, false] {
            for (peer, copy) in rest where !copy.isStale && copy.isLastOwner == isLastOwner {
                if let since = divergence(of: copy) {
                    steps.append(Step(peer, .mergeDiverged(since: since)))
                }
            }
        }
        for (peer, copy) in rest where copy.isStale && copy.origin > established {
            steps.append(Step(peer, .mergeRemovals))
        }

        // The replicas stay in sync only if this peer ends up with exactly the data that the last owner had.
        guard let base, isOrderly, steps.count == stepsForBase, established == origin else { return }
        if base.peer == me {
            result.term = own.term
            result.previousTerm = own.previousTerm
        } else if !base.copy.hasLaggingReplica, own.isEmpty || divergence(of: own) == nil {
            result.previousTerm = baseTerm
        }
    }

    /// Chooses the best complete copy from the latest term. The best copy is the one that includes the most caches. This peer's copy comes
    /// last in `all`, and wins a tie.
    private static func best(of all: [(peer: PeerID, copy: SlotCopy)]) -> (peer: PeerID, copy: SlotCopy)? {
        let usable = all.filter { $0.copy.isComplete && !$0.copy.isStale }
        guard let latest = usable.max(by: { $0.copy.term < $1.copy.term })?.copy else { return nil }
        func quality(_ copy: SlotCopy) -> (Int, UInt64, Int) {
            (-Int(copy.rank), copy.term, copy.isLastOwner ? 1 : 0)
        }
        // After a clean handoff, a replica that still reports the previous term is in sync too.
        return usable.reversed()
            .filter { $0.copy.term == latest.term || ($0.copy.term == latest.previousTerm && latest.previousTerm != 0) }
            .max { quality($0.copy) < quality($1.copy) }
    }
}
