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

    mutating func add(_ open: borrowing OpenLists, _ slot: Slot) {
        open.lists.withUnsafeBufferPointer { open in
            for index in open.indices {
                let hash = open[index].fingerprint
                let first = positions[hash]
                var candidate = first
                while let position = candidate, lists[position].list != open[index] {
                    candidate = collisions[position]
                }
                if let candidate {
                    lists[candidate].slots.append(slot)
                } else {
                    positions[hash] = lists.count
                    collisions.append(first)
                    lists.append(OpenList(list: open[index], slots: [slot]))
                }
            }
        }
    }
}
