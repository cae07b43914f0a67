internal import PeerCacheCore

/// Slots to be fetched from one holder, in pages, one at a time.
struct SlotQueue: Sendable {
    /// Slots to be fetched; those before `first` have been.
    private(set) var slots: [Slot] = []
    private var first = 0
    /// Where to go on in the slot that is next.
    var bucket = 0
    var call: UInt64?
    var retryAt: Instant?

    var rest: ArraySlice<Slot> { slots[first...] }

    mutating func append(_ slot: Slot) { slots.append(slot) }

    /// O(slots that wait).
    mutating func remove(_ gone: SlotSet) {
        guard let next = rest.first, rest.contains(where: { gone.contains($0) }) else { return }
        (slots, first) = (rest.filter { !gone.contains($0) }, 0)
        if gone.contains(next) { bucket = 0 }
        call = nil  // it may bring a page that is not for what comes next
    }

    /// The first `count` slots of a request are done, and `next` is where the one behind them goes on. Some may have been removed meanwhile.
    /// - Returns: false if the page brought nothing, or names more slots than were asked for.
    mutating func finish(_ request: PullRequest, count: Int, next: Int) -> Bool {
        let asked = request.slots
        guard count > 0 || next > request.bucket, count <= asked.count else { return false }
        for slot in asked.prefix(count) where rest.first == slot { first += 1 }
        bucket = count < asked.count && rest.first == asked[count] ? next : 0
        if first == slots.count { (slots, first) = ([], 0) }
        return true
    }
}
