internal import PeerCacheCore

extension VoterMachine {
    /// The combined responses of one peer under the current placement.
    struct PeerResponses: Sendable {
        /// The discard times in one response, and the slots for which no later response has arrived.
        private struct DiscardReport {
            var slots: SlotSet
            let times: [SlotsSince]
        }

        private struct ReportedList {
            let list: VoterList
            var slots: SlotSet
        }

        /// The slots for which the peer has answered a seal that is still current.
        var sealed = SlotSet()

        // Each of these is the union of the matching property in the peer's ``SealResponse`` values.
        var voting = SlotSet()
        var bootstrappedSlots = SlotSet()
        var empty = SlotSet()
        /// The highest ``SealResponse/since`` that the peer has sent, or zero if it has sent none.
        var placementTime = ClockReading.zero
        /// The times at which the peer discarded slots. Each slot's time comes from the peer's latest response about that slot.
        private var discardReports: [DiscardReport] = []
        /// The voter lists that the peer has belonged to. There may be hundreds, so they are looked up by ``VoterList/votersSum``. The
        /// dictionary is never iterated.
        private var reportedLists: [UInt64: [ReportedList]] = [:]

        func discardedAt(_ slot: Slot) -> ClockReading {
            let report = discardReports.first { $0.slots.contains(slot) }
            return report?.times[slot] ?? .zero
        }

        mutating func record(_ discardTimes: [SlotsSince], of slots: SlotSet) {
            for position in discardReports.indices {
                discardReports[position].slots.subtract(slots)
            }
            discardReports.removeAll { $0.slots.isEmpty }
            discardReports.append(DiscardReport(slots: slots, times: discardTimes))
        }

        /// Returns the peer's own version of a list, which includes the votes that the peer has cast in it.
        func reportedList(matching list: VoterList, for slot: Slot) -> VoterList? {
            let candidates = reportedLists[list.votersSum]
            let match = candidates?.first { $0.slots.contains(slot) && $0.list.voters == list.voters }
            return match?.list
        }

        /// Records a list that the peer has belonged to. For its slots, it replaces any earlier report with the same voters.
        mutating func record(_ openList: OpenList) {
            let sum = openList.list.votersSum
            var same = reportedLists.removeValue(forKey: sum) ?? []
            for position in same.indices where same[position].list.voters == openList.list.voters {
                // Remove the slots one by one. Most lists have few slots, so this is faster than subtracting a whole `SlotSet`.
                for slot in openList.slots {
                    same[position].slots.remove(slot)
                }
            }
            same.removeAll { $0.slots.isEmpty }

            if let position = same.firstIndex(where: { $0.list == openList.list }) {
                for slot in openList.slots {
                    same[position].slots.insert(slot)
                }
            } else {
                same.append(ReportedList(list: openList.list, slots: SlotSet(openList.slots)))
            }
            reportedLists[sum] = same
        }
    }
}

/// Looks up what one peer has reported about one slot. The result is `false` for a peer that has not responded.
extension SortedMap<PeerID, VoterMachine.PeerResponses> {
    func hasSealed(_ slot: Slot, at peer: PeerID) -> Bool {
        self[peer]?.sealed.contains(slot) ?? false
    }

    func hasBootstrapped(_ slot: Slot, at peer: PeerID) -> Bool {
        self[peer]?.bootstrappedSlots.contains(slot) ?? false
    }

    func isVoting(_ peer: PeerID, on slot: Slot) -> Bool {
        self[peer]?.voting.contains(slot) ?? false
    }
}
