internal import PeerCacheCore

/// The slots that a `VoterMachine` fetches from one peer, one transfer batch at a time.
struct SlotQueue: Sendable {
    /// The queued slots. Those before `first` have already been fetched.
    private(set) var slots: [Slot] = []
    private var first = 0
    /// The bucket at which the transfer of the next slot continues.
    var bucket = 0
    var call: UInt64?
    var retryAt: Instant?

    var remaining: ArraySlice<Slot> { slots[first...] }

    mutating func append(_ slot: Slot) { slots.append(slot) }

    /// - Complexity: O(queued slots).
    mutating func remove(_ removed: SlotSet) {
        guard let next = remaining.first, remaining.contains(where: { removed.contains($0) }) else { return }
        (slots, first) = (remaining.filter { !removed.contains($0) }, 0)
        if removed.contains(next) { bucket = 0 }
        call = nil  // Ignore the batch in flight, because it may no longer match the head of the queue.
    }

    /// Records that a batch finished the first `count` requested slots and stopped at bucket `next`. Ignores dequeued slots.
    /// - Returns: `false` if the batch made no progress, or reports more slots than were requested.
    mutating func finish(_ request: PullRequest, count: Int, next: Int) -> Bool {
        let requested = request.slots
        guard count > 0 || next > request.bucket, count <= requested.count else { return false }
        for slot in requested.prefix(count) where remaining.first == slot { first += 1 }
        bucket = count < requested.count && remaining.first == requested[count] ? next : 0
        if first == slots.count { (slots, first) = ([], 0) }
        return true
    }
}
