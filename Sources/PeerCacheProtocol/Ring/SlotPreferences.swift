internal import PeerCacheCore

/// Lists the nearest peers of each slot, in the order in which `PlacementBuilder` considers them.
///
/// The distance between a peer and a slot does not depend on any other peer. When an owner leaves, the rest of each list is therefore
/// unchanged, and the first replica is next in line. This is rendezvous hashing (Thaler and Ravishankar, "Using Name-Based Mappings to
/// Increase Hit Rates", 1998). To support weights, the distances are exponentially distributed (Schindelhauer and Schomaker, "Weighted
/// Distributed Hash Tables", 2005).
///
/// This type departs from rendezvous hashing in two ways. First, each peer visits the slots in its own pseudo-random order, as in Maglev
/// (Eisenbud et al., 2016), and gives each slot a larger distance than the one before. Drawing the distances independently would double the
/// variance of the peers' shares, and the load bound would then move more slots. Second, the visits stop when the lists are long enough, so
/// the work does not grow with the number of peers.
struct SlotPreferences: ~Copyable {
    /// All visits, sorted by slot and then by distance. The upper 48 bits hold the distance, and the lower 16 hold the peer.
    private let visits: UnsafeMutableBufferPointer<UInt64>
    /// The index of each slot's first visit, followed by the total count.
    private let starts: UnsafeMutableBufferPointer<Int>

    /// The mean length of a list. If there are no more peers than this, every list contains every peer.
    static let depth = 16
    private static let peerBits: UInt64 = 16
    private static let peerMask: UInt64 = 0xFFFF

    /// - Parameter peers: The IDs and weights (1...1,000) of at most 65,536 peers. The lists refer to them by position.
    init(peers: [(id: PeerID, weight: Int)]) {
        let maxDistance = Self.maxDistance(of: peers)
        // On average, each slot gets `depth` visits. Rounding can add one visit per peer, so allow two to be safe.
        let visitsMax = Slot.count * min(peers.count, Self.depth) + 2 * peers.count
        let unsorted = UnsafeMutableBufferPointer<UInt64>.allocate(capacity: visitsMax)
        let slots = UnsafeMutableBufferPointer<UInt16>.allocate(capacity: visitsMax)
        defer {
            unsorted.deallocate()
            slots.deallocate()
        }

        // Generate the visits, and count those of each slot in the following element of `starts`.
        starts = .allocate(repeating: 0, count: Slot.count + 1)
        var count = 0
        for (index, peer) in peers.enumerated() {
            var walk = SlotVisits(id: peer.id, weight: peer.weight)
            while walk.count < Slot.count, walk.reached < maxDistance, count < visitsMax {
                let visit = walk.next()
                let packed = (visit.distance << Self.peerBits) | UInt64(index)
                unsorted.initializeElement(at: count, to: packed)
                slots.initializeElement(at: count, to: UInt16(truncatingIfNeeded: visit.slot))
                starts[visit.slot + 1] += 1
                count += 1
            }
        }

        visits = .allocate(repeating: 0, count: count)
        groupBySlot(unsorted, slots: slots)
        for slot in 0..<Slot.count {
            sortByDistance(from: starts[slot], to: starts[slot + 1])
        }
    }

    deinit {
        visits.deallocate()
        starts.deallocate()
    }

    /// Returns the distance at which the peers stop visiting slots, because the lists then have `depth` peers on average.
    private static func maxDistance(of peers: [(id: PeerID, weight: Int)]) -> UInt64 {
        guard peers.count > depth else { return .max }
        let totalWeight = peers.reduce(0) { sum, peer in sum + peer.weight }
        return SlotVisits.unit * UInt64(depth) / UInt64(max(totalWeight, 1))
    }

    /// Fills `visits` with a counting sort, and turns the counts in `starts` into indices.
    /// - Parameter slots: The slot of each visit in `unsorted`.
    private func groupBySlot(_ unsorted: UnsafeMutableBufferPointer<UInt64>, slots: UnsafeMutableBufferPointer<UInt16>) {
        for slot in 0..<Slot.count {
            starts[slot + 1] += starts[slot]
        }
        for visit in 0..<visits.count {
            let slot = Int(slots[visit])
            visits[starts[slot]] = unsorted[visit]
            starts[slot] += 1
        }

        // Each start has now advanced to the start of the next slot, so shift them back.
        for slot in stride(from: Slot.count, to: 0, by: -1) {
            starts[slot] = starts[slot - 1]
        }
        starts[0] = 0
    }

    /// Sorts one slot's visits. The lists are short, so this is an insertion sort.
    private func sortByDistance(from start: Int, to end: Int) {
        var position = start + 1
        while position < end {
            let visit = visits[position]
            var hole = position
            while hole > start, visits[hole - 1] > visit {
                visits[hole] = visits[hole - 1]
                hole -= 1
            }
            visits[hole] = visit
            position += 1
        }
    }

    /// Returns the positions of a slot's list, for use with ``peer(at:)``. The range may be empty.
    func range(of slot: Int) -> Range<Int> {
        starts[slot]..<starts[slot + 1]
    }

    func peer(at position: Int) -> Int {
        Int(truncatingIfNeeded: visits[position] & Self.peerMask)
    }
}
