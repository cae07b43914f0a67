internal import PeerCacheCore

extension VoterMachine {
    /// The combined responses of one peer under the current placement.
    struct PeerResponses: Sendable {
        var sealed = SlotSet()
        var voting = SlotSet()
        var bootstrappedSlots = SlotSet()
        var empty = SlotSet()
        /// The highest ``SealResponse/since`` that the peer has sent.
        var since: UInt64 = 0
        /// The times at which the peer discarded slots. Each slot's time comes from the peer's latest response about that slot.
        var times: [(slots: SlotSet, discardTimes: [SlotsSince])] = []
        /// The voter lists that the peer has belonged to. There may be hundreds, so they are looked up by ``VoterList/votersSum``. The
        /// dictionary is never iterated.
        private var reportedLists: [UInt64: [(list: VoterList, slots: SlotSet)]] = [:]

        func discardedAt(_ slot: Slot) -> UInt64 {
            times.first { $0.slots.contains(slot) }?.discardTimes[slot] ?? 0
        }

        mutating func note(_ discardTimes: [SlotsSince], of slots: SlotSet) {
            for position in times.indices {
                times[position].slots.subtract(slots)
            }
            times.removeAll { $0.slots.isEmpty }
            times.append((slots, discardTimes))
        }

        func reportedLists(_ list: VoterList, _ slot: Slot) -> VoterList? {
            reportedLists[list.votersSum]?.first { $0.slots.contains(slot) && $0.list.voters == list.voters }?.list
        }

        mutating func note(_ open: OpenList) {
            let sum = open.list.votersSum
            var same = reportedLists.removeValue(forKey: sum) ?? []
            for position in same.indices where same[position].list.voters == open.list.voters {
                // Remove the slots one by one. Most lists have few slots, so this is faster than subtracting a whole `SlotSet`.
                for slot in open.slots {
                    same[position].slots.remove(slot)
                }
            }
            same.removeAll { $0.slots.isEmpty }
            if let position = same.firstIndex(where: { $0.list == open.list }) {
                for slot in open.slots {
                    same[position].slots.insert(slot)
                }
            } else {
                same.append((open.list, SlotSet(open.slots)))
            }
            reportedLists[sum] = same
        }
    }
}
