internal import PeerCacheCore

/// The slots that a `VoterMachine` fetches from one peer, one transfer batch at a time.
struct SlotQueue: Sendable {
    /// The queued slots. Those before `first` have already been fetched.
    private(set) var slots: [Slot] = []
    private var first = 0
    /// The next bucket to fetch from the slot at the head of the queue.
    var bucket = 0
    /// The pull request in flight.
    var call: VoterMachine.CallID?
    var retryAt: Instant?

    var remaining: ArraySlice<Slot> { slots[first...] }

    mutating func append(_ slot: Slot) {
        slots.append(slot)
    }

    /// - Complexity: O(queued slots).
    mutating func remove(_ removed: SlotSet) {
        guard let next = remaining.first, remaining.contains(where: { removed.contains($0) }) else { return }
        slots = remaining.filter { !removed.contains($0) }
        first = 0
        if removed.contains(next) {
            bucket = 0
        }
        call = nil  // Ignore the batch in flight, because it may no longer match the head of the queue.
    }

    /// Records that a batch finished the first `count` requested slots and stopped at bucket `next`. Slots no longer queued are ignored.
    /// - Returns: `false` if the batch made no progress, or if `count` exceeds the number of requested slots.
    mutating func finish(_ request: PullRequest, count: Int, next: Int) -> Bool {
        let requested = request.slots
        let madeProgress = count > 0 || next > request.bucket
        guard madeProgress, count <= requested.count else { return false }

        for slot in requested.prefix(count) where remaining.first == slot {
            first += 1
        }
        let stoppedInsideHead = count < requested.count && remaining.first == requested[count]
        bucket = stoppedInsideHead ? next : 0
        if first == slots.count {
            slots = []
            first = 0
        }
        return true
    }
}
