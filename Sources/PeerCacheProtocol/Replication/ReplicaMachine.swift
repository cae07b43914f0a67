// PeerCacheProtocol contains the messages that peers exchange and the logic of the protocols between them. The state machines perform no
// I/O and read no clock. A driver in a higher module supplies their inputs and carries out their effects.
//
// `Wire` encodes and decodes messages, and `Ring` assigns slots to peers. `Owner` and `Replication` implement primary-backup caches, and
// `Quorum` implements strict caches. `Loading` coalesces loads, and `Coherence` tracks invalidations and unreplicated writes. `Everywhere`
// propagates values to all instances, and `Regions` tracks the invalidations that are due in other regions.

package import PeerCacheCore

/// Updates this peer's copies of the primary-backup caches when the placement changes (`protocol.md, "Replication"`).
///
/// When this peer becomes a slot's owner, it takes the slot over (`ReplicaMachine+Takeover.swift`). When it becomes a replica, it follows
/// the owner (`ReplicaMachine+Replica.swift`). Both roles fetch data in the same way (`ReplicaMachine+Transfer.swift`).
///
/// This is a pure state machine with one instance per peer. Its driver supplies the time and carries out the effects.
package struct ReplicaMachine: Sendable {
    private(set) var me: PeerID
    let configuration: ReplicaConfiguration
    var placement = Placement.empty
    /// The other live members, in ID order.
    var present: [PeerID] = []
    /// The clock reading at which each of them last became present.
    var joinTimes = SortedMap<PeerID, ClockReading>()

    /// The distinct `copies` options of the primary-backup caches, in ascending order.
    var copies: [Int] = [] {
        didSet { maxCopies = copies.last ?? 0 }
    }

    /// This is stored, because an unoptimised build copies the whole machine to read a computed property, and it is read for every slot.
    private(set) var maxCopies = 0
    /// The largest number of voters that any strict cache has. The machine needs it because anti-entropy also repairs strict caches.
    var voters = 0
    /// The time at which the placement became empty, if it is empty.
    var ownerlessSince: Instant?

    var states = [SlotState](repeating: SlotState(), count: Slot.count) {
        didSet { lastProgress = nil }
    }

    /// The result of ``pollProgress()``, until a slot's state changes. A new placement changes every state.
    private var lastProgress: Progress?

    // Takeover.
    var leaseStatus = OwnershipLease.Status.lapsed
    /// The ``SlotCopy/origin`` of this peer's group, or zero before its first takeover.
    package internal(set) var origin = ClockReading.zero {
        didSet {
            if oldValue == .zero {
                joinedGroupAt = now.reading
            }
        }
    }

    /// The clock reading at which this peer first had an origin.
    private(set) var joinedGroupAt = ClockReading.zero
    /// The clock reading at which this peer first finished a round of reports under its current lease.
    var servingSince: ClockReading?
    /// The round of reports that is in progress, if any.
    var takeover: Takeover?
    /// Members that have not reported their copies yet, because they are new or a handoff did not wait for them. They may have writes that
    /// were made in a separate group of peers.
    var newMembers: [PeerID] = []
    /// Those of the ``newMembers`` that have not reported at all since they became present.
    var unmetMembers: [PeerID] = []
    /// The previous owners of the slots that this peer is still taking over.
    var previousOwners: [PeerID] = []
    var handoffs = Handoffs()
    /// For each member, the slots whose takeover only has to copy them from it.
    var plannedSources = SortedMap<PeerID, SlotSet>()

    // Minorities.
    /// Whether this peer has resumed without a majority, and still has to drop values before it serves. The driver updates it.
    package var isDroppingOldValues = false
    /// When this peer last continued without a group that may have served. Its terms must be later, so that it wins if that group returns.
    package internal(set) var continuedAloneAt = ClockReading.zero

    // Replicas.
    /// For each member, the slots about which this peer polls it.
    var polls = SortedMap<PeerID, MemberPoll>()
    /// For each replica, the slots in which it has missed writes. This peer still has to tell the replica about them.
    var missed = SortedMap<PeerID, SlotSet>()
    /// The earliest time at which replicas are next told about missed writes.
    var nextMissedNotice: Instant?
    /// The time until which polls and the transfers of replicated slots yield to other work.
    var yieldsUntil = Instant.zero

    // Transfers.
    /// For each member, the slots that this peer still has to fetch from it.
    var sources = SortedMap<PeerID, Source>()
    /// Slots that requests are waiting for.
    var demanded = SlotSet()
    /// The number of bytes that background transfers may fetch now.
    var transferBudget: Int
    var budgetRefilledAt: Instant?
    var copyAhead = CopyAhead()
    var rescue = Rescue()
    /// Whether this peer has both reloadable and cache-only caches. The driver updates it, because a first load makes a cache reloadable.
    package var hasCachesToRescue = false

    // Anti-entropy.
    /// For each replica, the slots that this peer still has to compare with it.
    var pendingComparisons = SortedMap<PeerID, SlotSet>()
    var differingBuckets: [DifferingBucket] = []
    /// The next slot of the periodic comparison.
    var repairCursor = 0
    /// The number of coming rounds whose slots have already been compared.
    var repairRoundsAhead = 0
    /// The time of the next round of comparisons.
    var repairAt: Instant?
    var repairsRunning = 0

    /// The requests in flight.
    var calls: [CallID: Call] = [:]
    var lastCall: CallID = 0
    /// The latest time that the driver has supplied.
    var now = Instant.zero

    package init(_ configuration: ReplicaConfiguration = .init(), me: PeerID) {
        self.configuration = configuration
        self.me = me
        transferBudget = configuration.transferBytesPerSecond
    }

    /// Resets the machine for a new peer ID. Responses to earlier calls are ignored.
    package mutating func reset(as me: PeerID) {
        let last = lastCall
        self = ReplicaMachine(configuration, me: me)
        lastCall = last
    }

    /// Handles one input and appends its effects.
    /// - Parameter isEmpty: Returns whether the store has no entries and no eviction watermarks for a slot.
    package mutating func handle(_ input: Input, now time: Instant, isEmpty: (Slot) -> Bool, into effects: inout [Effect]) {
        now = max(now, time)
        switch input {
        case .placement(let placement, let present, let copies, let voters):
            self.voters = voters
            move(to: placement, present: present, copies: copies, &effects)
            if let index = placement.index(of: me), placement.ownedSlotCounts[index] > 0 {
                copyAhead.future = nil
            }
            restartCopyAhead(&effects)
        case .copyAhead(let future):
            expect(future, &effects)
        case .leaseStatus(let status):
            leaseStatusChanged(to: status, &effects)
        case .answered(let id, let response):
            answered(id, response, isEmpty: isEmpty, &effects)
        case .resumed:
            markDormant(&effects)
        case .continuedAlone:
            continuedAloneAt = now.reading
        case .returned:
            retakeOwnedSlots(&effects)
            markStale(SlotSet(Slot.all), reportedBy: me, &effects)
        case .missed(let slots, let reporter):
            markStale(slots, reportedBy: reporter, &effects)
        case .demand(let slots):
            for slot in slots.slots where states[slot].phase == .takingOver {
                demanded.insert(slot)
            }
        case .tick:
            break
        }
        sendMissedNotices(&effects)
        advanceTakeover(isEmpty: isEmpty, &effects)
        sendPolls(&effects)
        advanceTransfers(&effects)
        advanceCopyAhead(&effects)
        advanceRepair(&effects)
    }

    /// Answers another member's report request. The driver calls this only if both peers have the same placement. The requester can
    /// therefore be sure that this peer has applied that placement, and has stopped serving the slots that it lost.
    /// - Parameter unverified: For each replica, the slots in which this peer's writes may still be in flight.
    package mutating func answer(
        to slots: SlotSet,
        of requester: PeerID,
        unverified: [PeerID: SlotSet] = [:],
        isEmpty: (Slot) -> Bool,
        into effects: inout [Effect]
    ) -> SlotReport {
        var lagging = SlotSet()
        for missedSlots in unacknowledgedMisses.values {
            lagging.formUnion(missedSlots)
        }
        // A peer that remains a replica would read its copy under the new owner, who knows nothing of these writes. The order is irrelevant.
        for (replica, sentSlots) in unverified where replica != requester {
            let index = placement.index(of: replica)
            for slot in sentSlots.slots where placement.rank(of: index, in: slot) < maxCopies {
                lagging.insert(slot)
            }
        }

        // Do not tell a new member that this peer is serving until the member has reported its copies. A member replaces or discards its
        // copy when it learns that the owner is serving. Any writes that only the member has would then be lost.
        let hasReported = !newMembers.contains(requester)
        let reportedOrigin = leaseStatus == .lapsed || isDroppingOldValues ? .zero : origin
        let requesterIndex = placement.index(of: requester)
        var report = SlotReport(origin: reportedOrigin, slots: slots) { slot in
            guard var copy = states[slot].copy else { return nil }
            let isReplica = states[slot].rank != Rank.owner && states[slot].rank < maxCopies
            copy.isCatchingUp = isReplica && states[slot].needsTransfer
            copy.isServing = states[slot].phase == .owner && hasReported
            copy.hasLaggingReplica = lagging.contains(slot)

            // Only a slot's owner plans with every copy. Other members copy from an owner, or wait for a replica to catch up.
            let isSource = states[slot].phase == .owner || placement.rank(of: requesterIndex, in: slot) == Rank.owner
            let canBeCopiedAhead = states[slot].phase == .takingOver && copy.isComplete
            guard isSource || canBeCopiedAhead || copy.isCatchingUp else { return nil }
            copy.isEmpty = isSource && isEmpty(slot)
            return copy
        }

        // If a slot's owner asks for a report, it is taking the slot over. Wait until that takeover has finished.
        let ownedByRequester = slots.slots.filter { slot in
            states[slot].copy != nil && placement.rank(of: requesterIndex, in: slot) == Rank.owner
        }
        awaitOwner(of: ownedByRequester, &effects)
        report.handedOff = handoffs.outgoing.intersection(SlotSet(ownedByRequester))
        handoffs.unfenced.subtract(report.handedOff)
        return report
    }

    // MARK: Slot states

    package var digest: UInt64 { placement.digest }

    /// Moves a slot to another phase, and cancels any transfer or poll that is in progress for it.
    /// - Parameter availability: What to publish instead of the phase's usual availability.
    mutating func enter(_ phase: SlotState.Phase, _ slot: Slot, as availability: SlotAvailability? = nil, _ effects: inout [Effect]) {
        if let plan = states[slot].plan {
            setPlan(nil, of: slot)
            if let source = plan.steps.first?.source {
                sources.change(source) { $0.remove(slot) }
            }
            effects.append(.store(slot, .endReplacement))
        }
        var state = states[slot]
        if state.phase == .awaitingOwner {
            stopPolling(about: slot)
        }
        if phase != .takingOver {
            demanded.remove(slot)
        }
        if (state.phase == .replica) != (phase == .replica) {
            effects.append(.publishSync(slot, isInSync: phase == .replica))
        }
        state.phase = phase
        state.call = nil
        state.nextBucket = 0
        let availability = availability ?? state.availability(maxCopies: maxCopies)
        if availability != state.published {
            state.published = availability
            effects.append(.publish(slot, availability))
        }
        states[slot] = state
    }

    /// Whether this peer's copy may be compared with another member's. A repair from an out-of-sync copy would spread stale entries.
    /// - Parameter isVoting: Whether this peer votes on the slot for a strict cache.
    package func isComparable(_ slot: Slot, isVoting: Bool) -> Bool {
        switch states[slot].phase {
        case .owner, .replica:
            true
        case .absent:
            isVoting
        case .takingOver, .awaitingOwner, .copying:
            false
        }
    }

    // MARK: Progress

    /// The amount of work that remains after a placement change.
    package struct Progress: Sendable {
        /// The number of slots that this peer has to take over or to copy.
        package var unsettled: Int
        /// The number of slots that this peer keeps only until their new owner and replicas have them.
        package var pendingHandoffs: Int
    }

    /// The number of slots that this peer has to take over or to copy.
    package var unsettledCount: Int { progress.unsettled }

    /// The number of slots that this peer keeps only until their new owner and replicas have them.
    package var pendingHandoffCount: Int { progress.pendingHandoffs }

    /// A leaving peer polls this, so it stops at the first match.
    package var hasPendingHandoffs: Bool {
        let maxCopies = UInt8(clamping: maxCopies)
        return !placement.isEmpty && states.contains { $0.isPendingHandoff(maxCopies: maxCopies) }
    }

    /// Returns ``progress``. The slots are counted again only if one of them has changed.
    package mutating func pollProgress() -> Progress {
        let result = lastProgress ?? progress
        lastProgress = result
        return result
    }

    /// Computes ``unsettledCount`` and ``pendingHandoffCount`` in one pass.
    ///
    /// Readiness checks poll this while they hold the driver's lock. The loop reads the states through a pointer, because an unoptimised
    /// build would otherwise copy each state, and the polls would starve the takeover that they are waiting for.
    package var progress: Progress {
        let maxCopies = UInt8(clamping: maxCopies)
        var unsettled = 0
        var pendingHandoffs = 0
        states.withUnsafeBufferPointer { states in
            guard let start = states.baseAddress else { return }
            let count = states.count
            var index = 0
            while index < count {
                if case .takingOver = start[index].phase {
                    unsettled += 1
                } else if start[index].needsTransfer, start[index].rank < maxCopies {
                    unsettled += 1
                }
                if case .awaitingOwner = start[index].phase, start[index].isPendingHandoff(maxCopies: maxCopies) {
                    pendingHandoffs += 1
                }
                index += 1
            }
        }
        return Progress(unsettled: unsettled, pendingHandoffs: placement.isEmpty ? 0 : pendingHandoffs)
    }

    /// The number of slots in which a replica has missed a write and does not know it yet. A slot counts once for each such replica.
    package var dirtyCount: Int { unacknowledgedMisses.values.reduce(0) { $0 + $1.count } }

    /// The time at which a retry, a poll or a transfer next needs a tick. It is in the past while work is waiting for the transfer budget.
    /// Comparisons and notices of missed writes are not included, because they run on the driver's periodic ticks.
    package var nextDeadline: Instant? {
        var deadlines: [Instant] = []
        if let takeover, leaseStatus != .lapsed {
            for case .due(let time) in takeover.pending.values {
                deadlines.append(time)
            }
            if takeover.reportsDueAt > now {
                deadlines.append(takeover.reportsDueAt)
            }
        }
        let pollStart = pollStart
        let replicaWorkStart = replicaWorkStart
        for poll in polls.values where poll.call == nil {
            deadlines.append(max(poll.dueAt, pollStart))
        }
        for source in sources.values where source.hasWaitingSlots {
            if source.backgroundCall == nil || source.retryAt > now {
                deadlines.append(source.backgroundDueAt(replicaWorkStart: replicaWorkStart))
            }
        }
        for source in copyAhead.sources.values where source.call == nil {
            deadlines.append(source.retryAt)
        }
        if transferBudget <= 0, !differingBuckets.isEmpty {
            deadlines.append(now)
        }
        return deadlines.min()
    }

    // MARK: Calls

    /// The purpose of a request in flight, which determines how its response is handled.
    enum Call: Sendable {
        case takeoverReport(PeerID, SlotSet)
        case poll(PeerID, SlotSet)
        case pull(PeerID, PullRequest, PullPriority)
        case reportAhead(PeerID)
        case pullAhead(PeerID, PullRequest)
        case compare(PeerID, [BucketIndex], isRecheck: Bool)
        case repair(PeerID, BucketIndex)
        case missed(PeerID, SlotSet)
    }

    @discardableResult mutating func send(_ request: Request, to peer: PeerID, as call: Call, _ effects: inout [Effect]) -> CallID {
        lastCall += 1
        calls[lastCall] = call
        effects.append(.call(lastCall, request, to: peer))
        return lastCall
    }

    private mutating func answered(_ id: CallID, _ response: Response, isEmpty: (Slot) -> Bool, _ effects: inout [Effect]) {
        switch calls.removeValue(forKey: id) {
        case .takeoverReport(let peer, let slots):
            let slotReport = report(in: response, by: peer, &effects)
            memberReported(id, by: peer, slotReport, about: slots, &effects)
            if slotReport != nil {
                findOrderlyHandoffs()
            }
        case .poll(let peer, let slots):
            let slotReport = report(in: response, by: peer, &effects)
            pollAnswered(id, by: peer, slotReport, about: slots, isEmpty: isEmpty, &effects)
        case .pull(let peer, let request, let priority):
            pulled(id, from: peer, request, priority: priority, response, &effects)
        case .reportAhead(let peer):
            reportedAhead(id, by: peer, response, &effects)
        case .pullAhead(let peer, let request):
            pulledAhead(id, from: peer, request, response, &effects)
        case .compare(let peer, let buckets, let isRecheck):
            compared(buckets, with: peer, isRecheck: isRecheck, response)
        case .repair(let peer, let bucket):
            repairsRunning -= 1
            if case .repaired(let bytes) = response {
                transferBudget -= bytes
            } else {
                scheduleComparisons(of: [bucket], at: peer)
            }
        case .missed(let peer, let slots):
            // A report acknowledges the notice. After any other response, the notice must be sent again.
            if case .reported = response {
                return
            }
            for slot in slots.slots {
                markDirty(slot, at: peer)
            }
        case nil:
            break  // The call was made before the last reset.
        }
    }

    /// Returns the report in a response, if there is one. If the placements differ, the peers first have to synchronize.
    private func report(in response: Response, by peer: PeerID, _ effects: inout [Effect]) -> SlotReport? {
        if case .placementMismatch = response {
            effects.append(.synchronize(peer))
        }
        guard case .reported(let report) = response else { return nil }
        return report
    }
}
