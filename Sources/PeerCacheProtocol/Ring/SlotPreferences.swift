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

    /// The first band of distances has about one visit for this many slots. See ``fill(from:totalWeight:)``.
    private static let slotsPerVisitInBand: UInt64 = 8
    /// Visits become rarer with distance, so each band is widened by its distance divided by this number.
    private static let bandGrowthDivisor: UInt64 = 64

    /// - Parameter peers: The IDs and weights (1...1,000) of at most 65,536 peers. The lists refer to them by position.
    init(peers: [(id: PeerID, weight: Int)]) {
        let totalWeight = UInt64(max(peers.reduce(0) { $0 + $1.weight }, 1))
        // The peers stop visiting slots when the lists have `depth` peers on average.
        let maxDistance = peers.count > Self.depth ? SlotVisits.unit * UInt64(Self.depth) / totalWeight : .max
        let walks = peers.map { SlotVisits(id: $0.id, weight: $0.weight, maxDistance: maxDistance) }

        // Count the visits of each slot in the following element of `starts`, and then turn the counts into indices.
        starts = .allocate(repeating: 0, count: Slot.count + 1)
        if peers.count > Self.depth {
            for var walk in walks {
                while !walk.isFinished {
                    let slot = walk.next().slot
                    starts[slot + 1] += 1
                }
            }
        } else {
            starts[1...].update(repeating: peers.count)
        }
        for slot in 0..<Slot.count {
            starts[slot + 1] += starts[slot]
        }

        visits = .allocate(capacity: starts[Slot.count])
        fill(from: walks, totalWeight: totalWeight)
        for slot in 0..<Slot.count {
            sortByDistance(from: starts[slot], to: starts[slot + 1])
        }
    }

    deinit {
        visits.deallocate()
        starts.deallocate()
    }

    /// Appends each visit to its slot's list. All peers advance together through narrow bands of distance, so the lists are nearly sorted.
    /// The width of the bands affects only the speed.
    private func fill(from walks: [SlotVisits], totalWeight: UInt64) {
        let ends = UnsafeMutableBufferPointer<Int>.allocate(copying: Array(starts))
        defer { ends.deallocate() }

        let firstBand = SlotVisits.unit / (totalWeight * Self.slotsPerVisitInBand)
        var walks = walks
        var bandEnd: UInt64 = 0
        while !walks.allSatisfy({ $0.isFinished }) {
            bandEnd += firstBand + bandEnd / Self.bandGrowthDivisor
            for peer in walks.indices {
                var walk = walks[peer]
                while walk.reached < bandEnd, !walk.isFinished {
                    let visit = walk.next()
                    let end = ends[visit.slot]
                    visits.initializeElement(at: end, to: (visit.distance << Self.peerBits) | UInt64(peer))
                    ends[visit.slot] = end + 1
                }
                walks[peer] = walk
            }
        }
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
