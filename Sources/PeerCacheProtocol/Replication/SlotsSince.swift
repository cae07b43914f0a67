package import PeerCacheCore

/// Slots of which something is true since one reading of the hybrid clock: a peer owns them, or has forgotten what it held of them.
package struct SlotsSince: Hashable, Sendable {
    /// Most clocks that are told apart, in memory and on the wire. Of more, the slots of the earliest count as of a later one. At worst one of
    /// two former owners then counts as the later one, or a peer speaks for fewer lists of voters, which delays a vote.
    package static let countMax = 32

    package var since: UInt64
    package var slots: SlotSet

    package init(since: UInt64, slots: SlotSet) { (self.since, self.slots) = (since, slots) }
}

extension [SlotsSince] {
    /// The latest clock of a slot; 0: there is none.
    subscript(_ slot: Slot) -> UInt64 { reduce(0) { $1.slots.contains(slot) ? Swift.max($0, $1.since) : $0 } }

    /// Adds a slot that is not here yet, unless the clock is 0. Keeps the order of the clocks.
    mutating func insert(_ slot: Slot, since clock: UInt64) {
        if clock == 0 { return }
        let position = firstIndex { $0.since >= clock } ?? endIndex
        if position < endIndex, self[position].since == clock { return self[position].slots.insert(slot) }
        insert(SlotsSince(since: clock, slots: SlotSet([slot])), at: position)
        guard count > SlotsSince.countMax else { return }
        self[1].slots.formUnion(self[0].slots)
        removeFirst()
    }
}
