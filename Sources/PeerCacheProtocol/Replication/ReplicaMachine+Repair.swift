internal import PeerCacheCore
internal import PeerCacheStore

/// Runs anti-entropy. An owner compares digests of its slots with its replicas. A voter compares them with the voters ranked after it. A
/// write in flight can cause a difference, so a bucket is rechecked after two seconds and repaired only if it still differs.
extension ReplicaMachine {
    /// A bucket whose digest differed from another peer's.
    struct DifferingBucket: Sendable {
        var peer: PeerID
        var bucket: BucketIndex
        var dueAt: Instant
        /// Whether the bucket still differed when it was rechecked.
        var isConfirmed = false
    }

    mutating func scheduleComparison(_ slot: Slot, at peer: PeerID) {
        guard peer != me, present.contains(peer) else { return }
        pendingComparisons.insert(slot, for: peer)
    }

    mutating func scheduleComparisons(of buckets: [BucketIndex], at peer: PeerID) {
        for bucket in buckets {
            scheduleComparison(Slot(containing: bucket), at: peer)
        }
    }

    mutating func advanceRepair(_ effects: inout [Effect]) {
        repairConfirmed(&effects)
        if let repairAt, now < repairAt {
            return
        }
        repairAt = now + configuration.repairEvery
        guard max(maxCopies, voters) > 1, !present.isEmpty else { return }

        recheckBuckets(&effects)
        sendComparisons(&effects)
    }

    /// Compares the scheduled slots, and this round's part of the periodic cycle.
    private mutating func sendComparisons(_ effects: inout [Effect]) {
        var slotsByPeer = takePendingComparisons()
        for slot in nextSlots() {
            for peer in comparisonPeers(of: slot) where present.contains(peer) {
                slotsByPeer.insert(slot, for: peer)
            }
        }
        for (peer, slots) in slotsByPeer {
            for part in slots.slots.slices(of: PullRequest.slotsMax) {
                let buckets = part.flatMap { BucketIndex.all(of: $0) }
                send(.compare(buckets), to: peer, as: .compare(peer, buckets, isRecheck: false), &effects)
            }
        }
    }

    /// The maximum number of scheduled slots that are compared with each peer in one round.
    private static let comparesMax = 1_024

    /// Dequeues the comparisons for this round. A slot is skipped if this peer and the other peer no longer both store it.
    private mutating func takePendingComparisons() -> SortedMap<PeerID, SlotSet> {
        var slotsByPeer = SortedMap<PeerID, SlotSet>()
        for (peer, slots) in pendingComparisons {
            let part = SlotSet(slots.first(Self.comparesMax))
            let rest = slots.subtracting(part)
            pendingComparisons[peer] = rest.isEmpty ? nil : rest

            let sharedSlots = part.slots.filter { shares($0, with: peer) }
            slotsByPeer[peer] = SlotSet(sharedSlots)
        }
        return slotsByPeer
    }

    /// Whether both this peer and the other peer store the slot, either as replicas or as voters.
    private func shares(_ slot: Slot, with peer: PeerID) -> Bool {
        if isComparable(slot, isVoting: false), placement.peers(of: slot, copies: maxCopies).contains(peer) {
            return true
        }
        let slotVoters = placement.peers(of: slot, copies: voters)
        return slotVoters.contains(me) && slotVoters.contains(peer)
    }

    /// Returns the peers to compare a slot with. The driver skips strict caches if this peer is not voting on the slot yet.
    private func comparisonPeers(of slot: Slot) -> [PeerID] {
        var peers: [PeerID] = []
        let slotVoters = placement.peers(of: slot, copies: voters)
        if let ownRank = slotVoters.firstIndex(of: me) {
            peers += slotVoters.dropFirst(ownRank + 1)
        }
        if states[slot].phase == .owner {
            peers += placement.peers(of: slot, copies: maxCopies).filter { $0 != me }
        }
        return peers
    }

    /// The maximum number of rounds whose slots are compared together.
    private static let roundsPerBatchMax = 15

    /// Returns the slots for this round of the periodic comparison, which covers every slot once per cycle.
    ///
    /// In a larger cluster, a peer owns fewer of a round's slots and shares them with more peers. It therefore combines one round for each
    /// other owner, because it would otherwise send a request for almost every slot.
    private mutating func nextSlots() -> [Slot] {
        guard repairRoundsAhead == 0 else {
            repairRoundsAhead -= 1
            return []
        }
        let ownerCount = placement.members.count { $0.weight > 0 }
        let roundsPerBatch = min(max(1, ownerCount - 1), Self.roundsPerBatchMax)
        repairRoundsAhead = roundsPerBatch - 1

        let round = max(.nanoseconds(1), TimeSpan(configuration.repairEvery))
        let roundsPerCycle = TimeSpan(configuration.repairCycle) / round
        let batchesPerCycle = max(1, roundsPerCycle / roundsPerBatch)
        let slotsPerBatch = min(Slot.count, (Slot.count + batchesPerCycle - 1) / batchesPerCycle)

        let start = repairCursor
        repairCursor = (start + slotsPerBatch) % Slot.count
        return (0..<slotsPerBatch).compactMap { Slot(index: (start + $0) % Slot.count) }
    }

    mutating func compared(_ buckets: [BucketIndex], with peer: PeerID, isRecheck: Bool, _ response: Response) {
        guard case .differ(let found) = response else {
            scheduleComparisons(of: buckets, at: peer)
            return
        }
        let requested = Set(buckets)  // Used only for lookups.
        for bucket in found where requested.contains(bucket) {
            guard differingBuckets.count < configuration.differingBucketsMax else {
                scheduleComparisons(of: [bucket], at: peer)
                continue
            }
            let dueAt = now + configuration.recheckDelay
            differingBuckets.append(DifferingBucket(peer: peer, bucket: bucket, dueAt: dueAt, isConfirmed: isRecheck))
        }
    }

    private mutating func recheckBuckets(_ effects: inout [Effect]) {
        var due = SortedMap<PeerID, [BucketIndex]>()
        for difference in differingBuckets where !difference.isConfirmed && difference.dueAt <= now {
            due.change(difference.peer, default: []) { $0.append(difference.bucket) }
        }
        differingBuckets.removeAll { !$0.isConfirmed && $0.dueAt <= now }
        for (peer, buckets) in due where present.contains(peer) {
            for part in buckets.slices(of: BucketSummary.countMax).map(Array.init) {
                send(.compare(part), to: peer, as: .compare(peer, part, isRecheck: true), &effects)
            }
        }
    }

    private mutating func repairConfirmed(_ effects: inout [Effect]) {
        while repairsRunning < configuration.repairsMax, transferBudget > 0 {
            guard let position = differingBuckets.firstIndex(where: \.isConfirmed) else { return }
            let difference = differingBuckets.remove(at: position)
            guard present.contains(difference.peer) else { continue }
            repairsRunning += 1
            send(.repair(difference.bucket), to: difference.peer, as: .repair(difference.peer, difference.bucket), &effects)
        }
    }
}
