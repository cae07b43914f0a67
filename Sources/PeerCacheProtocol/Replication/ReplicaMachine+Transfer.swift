package import PeerCacheCore

/// Carries out transfer plans, one batch at a time.
extension ReplicaMachine {
    /// The slots that are waiting to be fetched from one member.
    ///
    /// Each source has at most two calls in flight. The background call is limited by the transfer rate. The urgent call fetches the slots
    /// that requests are waiting for, so those requests are delayed by only about one round trip.
    struct Source: Sendable {
        /// The slots that this peer is taking over. They are fetched first, because no peer serves them meanwhile.
        var owned = SlotSet()
        var replicated = SlotSet()
        var backgroundCall: CallID?
        var urgentCall: CallID?
        /// The first slot of the last urgent call.
        var urgentCursor = 0
        var retryAt = Instant.zero

        var isIdle: Bool { owned.isEmpty && replicated.isEmpty && backgroundCall == nil && urgentCall == nil }

        /// Returns the next slots that requests are waiting for, in round-robin order. A fixed order would starve the slots at its end.
        func nextUrgentSlots(of demanded: SlotSet) -> [Slot] {
            let waiting = owned.intersection(demanded).slots
            let ahead = waiting.drop { $0.index < urgentCursor }
            return Array((ahead.isEmpty ? waiting[...] : ahead).prefix(PullRequest.slotsMax))
        }

        mutating func remove(_ slot: Slot) {
            owned.remove(slot)
            replicated.remove(slot)
        }
    }

    /// Returns how to apply each slot in the batch that this call returned. Slots whose transfer was cancelled are omitted. The driver must
    /// apply the batch before it passes any other input to the machine.
    package func batchModes(of id: CallID) -> [Slot: BatchMode] {
        guard case .pull(_, let request, _) = calls[id] else { return [:] }
        var modes: [Slot: BatchMode] = [:]
        for slot in request.slots where states[slot].call == id {
            modes[slot] = states[slot].plan?.steps.first?.mode
        }
        return modes
    }

    /// Returns the part of another member's request that this peer can send. Returns `nil` if the placements differ, because this peer
    /// might then release the slots in the middle of the transfer.
    package func sendablePart(of request: PullRequest, to requester: PeerID, placement digest: UInt64) -> PullRequest? {
        guard digest == placement.digest else { return nil }
        var part = request
        part.slots = Array(request.slots.prefix { canSendBatch(of: $0, to: requester) })
        return part
    }

    /// Whether a member may fetch a transfer batch of the slot. A replica's request is rejected if this peer has already released some of
    /// the caches that the replica needs, because the batch would wrongly look complete.
    private func canSendBatch(of slot: Slot, to requester: PeerID) -> Bool {
        guard let copy = states[slot].copy else { return false }
        guard copy.rank > 0, placement.owner(of: slot) != requester else { return true }
        let requesterRank = placement.rank(of: placement.index(of: requester), in: slot)
        return !hasCaches(between: requesterRank, and: copy.rank)
    }

    /// Returns the member that can answer reads during the slot's takeover. If the only remaining step is to copy the slot from one member,
    /// that member qualifies. Its values are current, because no peer accepts writes during a takeover (`protocol.md, "Takeover"`).
    package func takeoverSource(of slot: Slot) -> PeerID? {
        guard states[slot].phase == .takingOver, let steps = states[slot].plan?.steps, steps.count == 1, case .replace = steps[0].mode
        else { return nil }
        return steps[0].source
    }

    mutating func start(_ plan: TransferPlan, for slot: Slot, _ effects: inout [Effect]) {
        guard let step = plan.steps.first else {
            states[slot].copy = plan.result
            states[slot].needsTransfer = false
            return enter(states[slot].rank == 0 ? .owner : .replica, slot, &effects)
        }
        states[slot].plan = plan
        states[slot].call = nil
        let isOwned = states[slot].rank == 0
        sources.change(step.source, default: Source()) {
            if isOwned {
                $0.owned.insert(slot)
            } else {
                $0.replicated.insert(slot)
            }
        }
    }

    mutating func advanceTransfers(_ effects: inout [Effect]) {
        refillTransferBudget()
        sources.removeAll { _, source in source.isIdle }
        for peer in sources.keys where sources[peer].map({ $0.retryAt <= now }) == true {
            if let source = sources[peer], source.urgentCall == nil, !demanded.isEmpty {
                pull(source.nextUrgentSlots(of: demanded), from: peer, isUrgent: true, &effects)
            }
            if let source = sources[peer], source.backgroundCall == nil, transferBudget > 0 {
                let waiting = source.owned.isEmpty ? source.replicated : source.owned
                pull(waiting.first(PullRequest.slotsMax), from: peer, isUrgent: false, &effects)
            }
        }
    }

    private mutating func pull(_ slots: [Slot], from peer: PeerID, isUrgent: Bool, _ effects: inout [Effect]) {
        guard let first = slots.first else { return }
        let request = PullRequest(slots: slots, bucket: states[first].nextBucket)
        var since = UInt64.max
        for slot in slots {
            guard let mode = states[slot].plan?.steps.first?.mode else { continue }
            since = min(since, mode.oldestNeeded)
            if mode.isReplacement {
                effects.append(.store(slot, .beginReplacement))
            }
        }
        let message = Request.pull(request, since: since, placement: placement.digest)
        let id = send(message, to: peer, as: .pull(peer, request, isUrgent: isUrgent), &effects)
        for slot in slots {
            states[slot].call = id
        }
        sources.change(peer) { source in
            for slot in slots {
                source.remove(slot)
            }
            if isUrgent {
                source.urgentCall = id
                source.urgentCursor = first.index
            } else {
                source.backgroundCall = id
            }
        }
    }

    mutating func pulled(
        _ id: CallID,
        from peer: PeerID,
        _ request: PullRequest,
        isUrgent: Bool,
        _ response: Response,
        _ effects: inout [Effect]
    ) {
        var finished = 0
        var nextBucket = request.bucket
        var delay = configuration.retryAfter
        if case .pulled(let count, let next, let bytes) = response {
            if !isUrgent {
                transferBudget -= bytes
            }
            let madeProgress = count <= request.slots.count && (count > 0 || next > request.bucket)
            if madeProgress {
                finished = count
                nextBucket = next
                delay = .zero
            }
        } else if case .placementMismatch = response {
            effects.append(.synchronize(peer))
            delay = configuration.placementMismatchRetry
        }
        sources.change(peer) { source in
            guard source.urgentCall == id || source.backgroundCall == id else { return }
            if isUrgent {
                source.urgentCall = nil
            } else {
                source.backgroundCall = nil
            }
            source.retryAt = now + delay
        }

        let current = request.slots.filter { states[$0].call == id }
        if case .noCopy = response {
            return sourceLostCopy(of: current, &effects)
        }
        for (position, slot) in request.slots.enumerated() where states[slot].call == id {
            guard var plan = states[slot].plan else { continue }
            if position < finished {
                plan.steps.removeFirst()
            }
            states[slot].nextBucket = position == finished ? nextBucket : 0
            start(plan, for: slot, &effects)
        }
    }

    /// Requests new reports, because a source no longer has the copy that it reported. The transfer plans relied on that copy.
    private mutating func sourceLostCopy(of slots: [Slot], _ effects: inout [Effect]) {
        awaitOwner(of: slots.filter { states[$0].rank != 0 }, &effects)
        if slots.contains(where: { states[$0].rank == 0 }) {
            restartTakeover(after: configuration.placementMismatchRetry, &effects)
        }
    }

    private mutating func refillTransferBudget() {
        defer { budgetRefilledAt = now }
        guard let before = budgetRefilledAt else { return }
        let gained = Double(configuration.transferBytesPerSecond) * Double((now - before).nanosecondsSaturating) / 1e9
        transferBudget = min(configuration.transferBytesPerSecond / 10, transferBudget + Int(min(gained, 1e12)))
    }
}
