package import PeerCacheCore

/// Copies slots before this peer owns them, so that their takeover transfers only the changes (`protocol.md, "Copying ahead"`).
///
/// The copied entries are *provisional*. They miss later writes, so they are never served or reported, and a takeover plans without them.
extension ReplicaMachine {
    struct CopyAhead: Sendable {
        /// The placement that this peer expects.
        var future: Placement?
        /// The slots in which the store may have provisional entries. This peer either has no ``SlotCopy`` of them or is taking them over.
        var provisional = SlotSet()
        /// The provisional slots that have been copied completely.
        var finished = SlotSet()
        var sources = SortedMap<PeerID, AheadSource>()

        mutating func forget(_ slot: Slot) {
            provisional.remove(slot)
            finished.remove(slot)
        }
    }

    /// The slots that are still to be copied from one owner. Each owner has its own call, so a sick owner does not delay the others.
    struct AheadSource: Sendable {
        var slots = SlotSet()
        /// Whether the owner has reported which slots are worth copying.
        var hasReported = false
        /// The bucket at which the first slot continues.
        var nextBucket = 0
        var slotsPerPull = PullRequest.slotsMax
        var call: CallID?
        var retryAt = Instant.zero
    }

    package var slotsToCopyAhead: Int { copyAhead.sources.values.reduce(0) { $0 + $1.slots.count } }

    /// The slots in which this peer must not acknowledge replicated writes, because it may discard their entries.
    package var provisionalSlots: SlotSet { copyAhead.provisional }

    /// Returns the placement under which to apply a call's batch, if the call copies ahead.
    package func futurePlacement(of id: CallID) -> Placement? {
        guard case .pullAhead = calls[id] else { return nil }
        return copyAhead.future
    }

    mutating func expect(_ future: Placement?, _ effects: inout [Effect]) {
        guard future?.members != copyAhead.future?.members else { return }
        copyAhead.future = future
        restartCopyAhead(&effects)
    }

    /// Call this when the current or the expected placement has changed. Responses to the calls in flight are then ignored.
    mutating func restartCopyAhead(_ effects: inout [Effect]) {
        let wanted = slotsWantedAhead()
        for slot in copyAhead.provisional.slots where !wanted.contains(slot) && states[slot].phase != .takingOver {
            discardProvisionalEntries(of: slot, &effects)
        }

        copyAhead.sources = SortedMap()
        for slot in wanted.subtracting(copyAhead.finished).slots {
            guard let owner = placement.owner(of: slot) else { continue }
            copyAhead.sources.change(owner, default: AheadSource()) { $0.slots.insert(slot) }
        }
    }

    /// Returns the slots that this peer expects to own, and of which it has no copy.
    private func slotsWantedAhead() -> SlotSet {
        guard let future = copyAhead.future, let index = future.index(of: me) else { return SlotSet() }
        return SlotSet(Slot.all.filter { future.rank(of: index, in: $0) == Rank.owner && states[$0].copy == nil })
    }

    /// Whether a takeover's new plan keeps only the values that its source has too.
    func replacesEveryValue(_ plan: TransferPlan) -> Bool {
        plan.steps.count == 1 && plan.steps[0].mode == .replace(keepingSince: now.reading)
    }

    mutating func discardProvisionalEntries(of slot: Slot, _ effects: inout [Effect]) {
        copyAhead.forget(slot)
        effects.append(.store(slot, .discard))
        if states[slot].copy != nil {
            effects.append(.store(slot, .adopt))
        }
    }

    // MARK: Calls

    mutating func advanceCopyAhead(_ effects: inout [Effect]) {
        copyAhead.sources.removeAll { _, source in source.slots.isEmpty }
        for (peer, source) in copyAhead.sources where source.call == nil && source.retryAt <= now {
            if !source.hasReported {
                let id = send(.report(source.slots, placement: placement.digest), to: peer, as: .reportAhead(peer), &effects)
                copyAhead.sources[peer]?.call = id
            } else if transferBudget > 0 {
                let request = PullRequest(slots: source.slots.first(source.slotsPerPull), bucket: source.nextBucket)
                pullAhead(request, from: peer, &effects)
            }
        }
    }

    private mutating func pullAhead(_ request: PullRequest, from peer: PeerID, _ effects: inout [Effect]) {
        for slot in request.slots {
            copyAhead.provisional.insert(slot)
            effects.append(.store(slot, .beginReplacement))
        }
        let id = send(.pull(request, since: .zero, placement: placement.digest), to: peer, as: .pullAhead(peer, request), &effects)
        copyAhead.sources[peer]?.call = id
    }

    mutating func reportedAhead(_ id: CallID, by peer: PeerID, _ response: Response, _ effects: inout [Effect]) {
        guard var source = copyAhead.sources[peer], source.call == id else { return }
        guard case .reported(let report) = response else {
            retryAhead(at: peer, after: response, &effects)
            return
        }
        // Do not wait for slots that the owner has not fetched yet, because its takeover may be waiting for a sick member.
        let worthCopying = source.slots.slots.filter { slot in
            guard let copy = report[slot] else { return false }
            return copy.isComplete && !copy.isEmpty
        }
        source.slots = SlotSet(worthCopying)
        source.hasReported = true
        source.call = nil
        copyAhead.sources[peer] = source
    }

    /// Handles the response to a pull. The driver has already applied the batch.
    mutating func pulledAhead(_ id: CallID, from peer: PeerID, _ request: PullRequest, _ response: Response, _ effects: inout [Effect]) {
        if case .pulled(_, _, let bytes) = response {
            transferBudget -= bytes
        }
        guard var source = copyAhead.sources[peer], source.call == id else { return }
        guard let progress = PullProgress(of: request, response: response) else {
            retryAhead(at: peer, after: response, &effects)
            return
        }
        for slot in request.slots.prefix(progress.finishedSlotCount) {
            source.slots.remove(slot)
            copyAhead.finished.insert(slot)
            effects.append(.store(slot, .endReplacement))
        }
        source.nextBucket = progress.nextBucket
        source.slotsPerPull = progress.slotsPerPull(after: request, limitedTo: source.slotsPerPull)
        source.call = nil
        copyAhead.sources[peer] = source
    }

    private mutating func retryAhead(at peer: PeerID, after response: Response, _ effects: inout [Effect]) {
        // A report is retried as quickly as in a takeover, because a joiner's connection to the owner may be about to open.
        let isPulling = copyAhead.sources[peer]?.hasReported == true
        var retryAt = now + (isPulling ? configuration.retryAfter : configuration.placementMismatchRetry)
        if case .placementMismatch = response {
            effects.append(.synchronize(peer))
            retryAt = now + configuration.placementMismatchRetry
        }
        copyAhead.sources[peer]?.call = nil
        copyAhead.sources[peer]?.retryAt = retryAt
    }
}
