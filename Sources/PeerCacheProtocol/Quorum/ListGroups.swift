internal import PeerCacheCore

/// Groups slots by their open voter lists, so that a seal or its response contains each list only once.
///
/// This type processes hundreds of thousands of lists after a placement change, so it compares lists in place instead of copying them.
struct ListGroups {
    private(set) var lists: [OpenList] = []
    /// Maps a ``VoterList/fingerprint`` to a position in ``lists``. Lists with equal fingerprints are chained through ``collisions``.
    private var positions: [UInt64: Int] = [:]  // Used only for lookups.
    /// For each element of ``lists``, the position of the previous list with the same fingerprint.
    private var collisions: [Int?] = []

    mutating func add(_ openLists: borrowing OpenLists, _ slot: Slot) {
        openLists.lists.withUnsafeBufferPointer { slotLists in
            for index in slotLists.indices {
                let hash = slotLists[index].fingerprint
                let chainHead = positions[hash]
                var candidate = chainHead
                while let position = candidate, lists[position].list != slotLists[index] {
                    candidate = collisions[position]
                }
                if let candidate {
                    lists[candidate].slots.append(slot)
                } else {
                    positions[hash] = lists.count
                    collisions.append(chainHead)
                    lists.append(OpenList(list: slotLists[index], slots: [slot]))
                }
            }
        }
    }
}
