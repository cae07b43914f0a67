internal import PeerCacheCore

/// Derives the ``TransferPlan`` of a takeover from the copies that all members have reported (`protocol.md, "Takeover"`).
///
/// The plan starts from the best copy of the oldest group, called the *base*. It then adds the writes that the base may have missed, and
/// finally merges the copies of groups that have diverged (`protocol.md, "Merging groups"`).
struct TakeoverPlanner {
    typealias PeerCopy = TransferPlan.PeerCopy
    typealias Step = TransferPlan.Step

    private let me: PeerID
    private let origin: ClockReading
    private let clock: ClockReading
    private let own: SlotCopy
    /// The copies that are complete or have data, in ID order. This peer's copy comes last.
    private let copies: [PeerCopy]
    /// The origin of the oldest group that has a copy that is not stale.
    private let establishedOrigin: ClockReading
    /// The latest term of any copy in the established group.
    private let latestTerm: ClockReading
    private let base: PeerCopy?

    /// The parameters are those of ``TransferPlan/init(takingOver:as:others:origin:clock:termMin:startTimes:joinTimes:)``.
    init(own: SlotCopy, me: PeerID, others: [PeerCopy], origin: ClockReading, clock: ClockReading, startTimes: [ClockReading]) {
        self.me = me
        self.origin = origin
        self.clock = clock

        var all = others
        all.append((me, own))
        for index in all.indices where all[index].copy.origin == .zero {
            all[index].copy.origin = origin
        }
        Self.markSucceededCopiesStale(&all, startTimes: startTimes)
        self.own = all[all.count - 1].copy
        all.removeAll { !$0.copy.isComplete && $0.copy.isEmpty }
        copies = all

        let oldestOrigin = all.filter { !$0.copy.isStale }.map(\.copy.origin).min() ?? origin
        let established = all.filter { $0.copy.origin == oldestOrigin }
        establishedOrigin = oldestOrigin
        latestTerm = established.map(\.copy.term).max() ?? .zero
        base = Self.best(of: established)
    }

    func makePlan(termMin: ClockReading, joinTimes: SortedMap<PeerID, ClockReading>) -> TransferPlan {
        let coverage = staleCoverage()
        let sources = copies.filter { $0.peer != me && $0.peer != base?.peer && !$0.copy.isEmpty }
        let baseSteps = stepsForBase()
        let missedWriteSteps = stepsForMissedWrites(from: sources, coverage: coverage, after: baseSteps)
        let mergeSteps = missedWriteSteps + stepsForDivergedCopies(from: sources)

        var plan = TransferPlan(result: result(hasMerges: !mergeSteps.isEmpty, termMin: termMin))
        plan.steps = baseSteps + mergeSteps
        for (index, step) in plan.steps.enumerated() {
            let divergedPeer = step.mode.isReplacement ? me : step.source
            plan.steps[index].unseenRemovalsSince = startOfUnseenRemovals(at: divergedPeer, joinTimes: joinTimes)
        }
        // A stale copy from another group needs no coverage if there is a base, because the base replaces all its values.
        let needsCoverage = base == nil || own.origin == establishedOrigin
        if own.isStale, needsCoverage {
            plan.ownCoverage = coverage
        }
        return plan
    }

    // MARK: Judging the copies

    /// A paused peer's copy is stale if other peers founded a new group during the pause. In this case the older group does not win.
    private static func markSucceededCopiesStale(_ copies: inout [PeerCopy], startTimes: [ClockReading]) {
        let successors = copies.map(\.copy).filter { copy in
            let isCurrent = copy.isComplete && !copy.isDormant && !copy.isStale
            return isCurrent && !startTimes.contains(copy.origin)
        }
        for index in copies.indices where copies[index].copy.isDormant {
            let dormantOrigin = copies[index].copy.origin
            if successors.contains(where: { $0.origin > dormantOrigin }) {
                copies[index].copy.markStale()
            }
        }
    }

    /// Chooses the best complete copy from the latest term. The best copy is the one that includes the most caches. This peer's copy comes
    /// last in `copies`, and wins a tie.
    private static func best(of copies: [PeerCopy]) -> PeerCopy? {
        let usable = copies.filter { $0.copy.isComplete && !$0.copy.isStale }
        guard let latest = usable.max(by: { $0.copy.term < $1.copy.term })?.copy else { return nil }

        let inSync = usable.filter { _, copy in
            // After a clean handoff, a replica that still reports the previous term is in sync too.
            let isFromCleanHandoff = latest.previousTerm != .zero && copy.term == latest.previousTerm
            return copy.term == latest.term || isFromCleanHandoff
        }
        return inSync.reversed().max { isWorse($0.copy, than: $1.copy) }
    }

    private static func isWorse(_ copy: SlotCopy, than other: SlotCopy) -> Bool {
        if copy.rank != other.rank {
            return copy.rank > other.rank
        }
        if copy.term != other.term {
            return copy.term < other.term
        }
        return !copy.isLastOwner && other.isLastOwner
    }

    private var baseTerm: ClockReading { base?.copy.term ?? .zero }

    /// Whether the base is the last owner's copy. That copy has every write, so the other copies of its group have nothing to add.
    private var isOrderly: Bool { base?.copy.isLastOwner == true && baseTerm == latestTerm }

    /// Returns the clock reading at which a copy diverged from the oldest group's copies, or `nil` if it has not diverged.
    private func divergence(of copy: SlotCopy) -> ClockReading? {
        if copy.origin != establishedOrigin {
            return copy.origin
        }
        if copy.isLastOwner, copy.term < baseTerm {
            return baseTerm
        }
        return nil
    }

    /// Returns the reading from which the base's writers cannot have seen the removals in a peer's copy, or `nil` if there is none.
    private func startOfUnseenRemovals(at peer: PeerID, joinTimes: SortedMap<PeerID, ClockReading>) -> ClockReading? {
        guard let base, let copy = copies.first(where: { $0.peer == peer })?.copy, !copy.isEmpty else { return nil }
        // A term that began after the two peers had met has merged their copies already. The writes of that term must survive.
        let metAt = max(joinTimes[peer] ?? .zero, joinTimes[base.peer] ?? .zero)
        guard baseTerm < metAt, copy.origin >= establishedOrigin else { return nil }
        return divergence(of: copy)
    }

    private func staleCoverage() -> StaleCoverage {
        if let base {
            return .base(rank: base.copy.rank)
        }
        let staleCopies = copies.map(\.copy).filter(\.isStale)
        return StaleCoverage(of: staleCopies, origin: establishedOrigin, term: latestTerm)
    }

    // MARK: Steps

    /// Returns the step that replaces this peer's copy with the base, if one is needed.
    private func stepsForBase() -> [Step] {
        guard let base, base.peer != me else { return [] }
        if base.copy.isEmpty, own.isEmpty {
            return []
        }
        if !own.isStale, let since = divergence(of: own) {
            return [Step(base.peer, .replaceDiverged(since: since))]
        }
        let mayHaveWritesThatBaseMissed = !isOrderly && own.origin == establishedOrigin
        let keepingSince = mayHaveWritesThatBaseMissed ? baseTerm : clock
        return [Step(base.peer, .replace(keepingSince: keepingSince))]
    }

    /// Returns the steps that fetch the last term's writes from the other replicas, in case the base missed some of them in a crash.
    private func stepsForMissedWrites(from sources: [PeerCopy], coverage: StaleCoverage, after baseSteps: [Step]) -> [Step] {
        guard !isOrderly else { return [] }
        let contributors = sources.filter { divergence(of: $0.copy) == nil }
        let hasNoUsableData = coverage == .nothing && (own.isEmpty || own.isStale)

        var steps: [Step] = []
        for (peer, copy) in contributors where !copy.isStale {
            let isFirstStep = baseSteps.isEmpty && steps.isEmpty
            if isFirstStep, hasNoUsableData {
                // Replace an empty local copy instead of merging into it. In a merge, the batch's watermarks could reject its own entries.
                steps.append(Step(peer, .replace(keepingSince: .zero)))
            } else {
                steps.append(Step(peer, .merge(since: baseTerm)))
            }
        }

        guard coverage != .nothing else { return steps }
        // Without a base, the watermarks of incomplete copies count too, because such a copy may have confirmed a write.
        for (peer, copy) in contributors where copy.isStale || base == nil {
            steps.append(Step(peer, .mergeStale(since: baseTerm, coverage)))
        }
        return steps
    }

    private func stepsForDivergedCopies(from sources: [PeerCopy]) -> [Step] {
        // Merge the copies of former owners first, because they have the newest values. Later merges do not overwrite those values.
        let formerOwners = sources.filter(\.copy.isLastOwner)
        let replicas = sources.filter { !$0.copy.isLastOwner }

        var steps: [Step] = []
        for (peer, copy) in formerOwners + replicas where !copy.isStale {
            if let since = divergence(of: copy) {
                steps.append(Step(peer, .mergeDiverged(since: since)))
            }
        }
        for (peer, copy) in sources where copy.isStale && copy.origin > establishedOrigin {
            steps.append(Step(peer, .mergeRemovals))
        }
        return steps
    }

    /// Describes this peer's copy after the last step.
    /// - Parameter hasMerges: Whether the plan fetches from any copy other than the base.
    private func result(hasMerges: Bool, termMin: ClockReading) -> SlotCopy {
        let newTerm = max(clock, latestTerm.successor)
        var result = SlotCopy(origin: origin, term: newTerm, isComplete: true, isLastOwner: true)

        // The replicas stay in sync only if this peer ends up with exactly the data that the last owner had.
        let isCleanHandoff = isOrderly && !hasMerges && establishedOrigin == origin && baseTerm >= termMin
        guard let base, isCleanHandoff else { return result }

        let hasDivergedWrites = !own.isEmpty && divergence(of: own) != nil
        if base.peer == me {
            result.term = own.term
            result.previousTerm = own.previousTerm
        } else if !base.copy.hasLaggingReplica, !hasDivergedWrites {
            result.previousTerm = baseTerm
        }
        return result
    }
}
