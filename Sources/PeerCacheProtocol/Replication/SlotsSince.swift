package import PeerCacheCore

/// A set of slots and a clock reading. The reading says when a peer took the slots over, or when it discarded them.
package struct SlotsSince: Hashable, Sendable {
    /// The maximum number of distinct readings in a list, both in memory and on the wire. If there are more, the earliest reading is
    /// rounded up to the next one. A rounded takeover time can make the wrong peer look like the most recent owner. A rounded discard time
    /// can delay voting, because a peer may seem to have discarded data that it still has.
    package static let countMax = 32

    package var since: ClockReading
    package var slots: SlotSet

    package init(since: ClockReading, slots: SlotSet) {
        self.since = since
        self.slots = slots
    }
}

extension [SlotsSince] {
    /// Returns the slot's latest clock reading, or zero if it has none.
    subscript(_ slot: Slot) -> ClockReading {
        var latest = ClockReading.zero
        for group in self where group.slots.contains(slot) {
            latest = Swift.max(latest, group.since)
        }
        return latest
    }

    /// Adds a slot that is not in the array yet, keeping the array sorted by clock reading. A reading of zero is ignored.
    mutating func insert(_ slot: Slot, since clock: ClockReading) {
        if clock == .zero {
            return
        }
        let position = firstIndex { $0.since >= clock } ?? endIndex
        if position < endIndex, self[position].since == clock {
            self[position].slots.insert(slot)
            return
        }
        insert(SlotsSince(since: clock, slots: SlotSet([slot])), at: position)

        if count > SlotsSince.countMax {
            // Round the earliest reading up to the next one.
            let earliest = removeFirst()
            self[0].slots.formUnion(earliest.slots)
        }
    }
}
