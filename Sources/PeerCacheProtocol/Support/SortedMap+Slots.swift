internal import PeerCacheCore

extension SortedMap<PeerID, SlotSet> {
    /// Returns the first peer whose set contains the slot.
    func peer(of slot: Slot) -> PeerID? {
        for (peer, slots) in self where slots.contains(slot) {
            return peer
        }
        return nil
    }

    /// Inserts a slot in place. A `SlotSet` takes 2 KiB, so copying it for each insertion would be slow.
    mutating func insert(_ slot: Slot, for peer: PeerID) {
        if change(peer, { $0.insert(slot) }) == nil {
            self[peer] = SlotSet([slot])
        }
    }
}
