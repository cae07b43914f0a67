internal import PeerCacheCore

/// The slots that a `VoterMachine` fetches from one peer, one transfer batch at a time.
struct SlotQueue: Sendable {
    /// The queued slots. Those before `headIndex` have already been fetched.
    private(set) var slots: [Slot] = []
    private var headIndex = 0
    /// The next bucket to fetch from the slot at the head of the queue.
    var bucket = 0
    /// The pull request in flight.
    var call: VoterMachine.CallID?
    var retryAt: Instant?

    var remaining: ArraySlice<Slot> { slots[headIndex...] }

    mutating func append(_ slot: Slot) {
        slots.append(slot)
    }

    /// - Complexity: O(queued slots).
    mutating func remove(_ removed: SlotSet) {
        guard let head = remaining.first, remaining.contains(where: { removed.contains($0) }) else { return }
        slots = remaining.filter { !removed.contains($0) }
        headIndex = 0
        if removed.contains(head) {
            bucket = 0
        }
        call = nil  // Ignore the batch in flight, because it may no longer match the head of the queue.
    }

    /// Moves slots ahead of all others, except one that is partly fetched. Call this only while no pull is in flight.
    /// - Complexity: O(queued slots).
    mutating func moveToFront(_ urgent: SlotSet) {
        guard !urgent.isEmpty else { return }
        let startedCount = bucket > 0 ? 1 : 0
        let waiting = remaining.dropFirst(startedCount)
        var reordered = Array(remaining.prefix(startedCount))
        reordered += waiting.filter { urgent.contains($0) }
        reordered += waiting.filter { !urgent.contains($0) }
        slots = reordered
        headIndex = 0
    }

    /// Records that a batch finished some of the requested slots and stopped at `nextBucket`. Slots no longer queued are ignored.
    /// - Returns: `false` if the batch made no progress, or if `finishedSlotCount` exceeds the number of requested slots.
    mutating func finish(_ request: PullRequest, finishedSlotCount: Int, nextBucket: Int) -> Bool {
        let requested = request.slots
        let madeProgress = finishedSlotCount > 0 || nextBucket > request.bucket
        guard madeProgress, finishedSlotCount <= requested.count else { return false }

        for slot in requested.prefix(finishedSlotCount) where remaining.first == slot {
            headIndex += 1
        }
        let stoppedInsideHead = finishedSlotCount < requested.count && remaining.first == requested[finishedSlotCount]
        bucket = stoppedInsideHead ? nextBucket : 0
        if headIndex == slots.count {
            slots = []
            headIndex = 0
        }
        return true
    }
}
