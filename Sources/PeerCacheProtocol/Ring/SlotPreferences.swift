internal import PeerCacheCore

/// For every slot the peers nearest to it, nearest first: the order in which the slot would like to be held.
///
/// The distance between a peer and a slot depends on the two alone, so a peer that goes only takes itself out of the lists, and the next in
/// each list is the one that held the first copy. That is rendezvous hashing (Thaler and Ravishankar, "Using Name-Based Mappings to Increase
/// Hit Rates", 1998) with exponentially distributed distances for weights (Schindelhauer and Schomaker, "Weighted Distributed Hash Tables",
/// 2005). Two things differ. A peer visits all slots in a pseudo-random order of its own, as in Maglev (Eisenbud et al., 2016), and its k-th
/// visit has about the k-th smallest distance; drawing distances freely doubles the variance of the shares, and with it what the load bound
/// moves. And the visits stop where the lists are long enough, so that the work does not grow with the number of peers.
struct SlotPreferences: ~Copyable {
    /// Visits of all slots, by slot, then by distance: distance in the upper 48 bits, peer in the lower 16.
    private let visits: UnsafeMutableBufferPointer<UInt64>
    /// Where each slot's visits begin; one more entry than slots.
    private let starts: UnsafeMutableBufferPointer<Int>

    /// Mean length of a list when there are more peers than that. With fewer, every list names every peer.
    static let depth = 16

    /// - Parameter peers: id and weight (1...1,000) of at most 65,536 peers; the lists name them by their position.
    init(peers: [(id: PeerID, weight: Int)]) {
        let weight = peers.reduce(0) { $0 + $1.weight }
        let horizon = peers.count <= Self.depth ? UInt64.max : SlotVisits.unit * UInt64(Self.depth) / UInt64(max(weight, 1))
        // A peer makes at most one visit, and one for rounding, more than its share of the depth.
        let visitsMax = Slot.count * min(peers.count, Self.depth) + 2 * peers.count
        let unsorted = UnsafeMutableBufferPointer<UInt64>.allocate(capacity: visitsMax)
        let slots = UnsafeMutableBufferPointer<UInt16>.allocate(capacity: visitsMax)
        defer {
            unsorted.deallocate()
            slots.deallocate()
        }
        starts = .allocate(repeating: 0, count: Slot.count + 1)
        var count = 0
        for (index, peer) in peers.enumerated() {
            var walk = SlotVisits(id: peer.id, weight: peer.weight)
            while walk.count < Slot.count, walk.reached < horizon, count < visitsMax {
                let visit = walk.next()
                unsorted.initializeElement(at: count, to: visit.distance << 16 | UInt64(index))
                slots.initializeElement(at: count, to: UInt16(truncatingIfNeeded: visit.slot))
                starts[visit.slot + 1] += 1
                count += 1
            }
        }
        for slot in 0..<Slot.count { starts[slot + 1] += starts[slot] }
        visits = .allocate(repeating: 0, count: count)
        // Each visit to its slot by counting, then each short list by insertion. `starts` moves one slot on meanwhile.
        for visit in 0..<count {
            let slot = Int(slots[visit])
            visits[starts[slot]] = unsorted[visit]
            starts[slot] += 1
        }
        for slot in stride(from: Slot.count, to: 0, by: -1) { starts[slot] = starts[slot - 1] }
        starts[0] = 0
        for slot in 0..<Slot.count { sort(starts[slot], starts[slot + 1]) }
    }

    deinit {
        visits.deallocate()
        starts.deallocate()
    }

    private func sort(_ start: Int, _ end: Int) {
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

    /// Range of a slot's list for ``peer(at:)``; may be empty.
    func range(of slot: Int) -> Range<Int> { starts[slot]..<starts[slot + 1] }

    func peer(at position: Int) -> Int { Int(truncatingIfNeeded: visits[position] & 0xFFFF) }
}

/// The slots in the order in which one peer visits them, each once, with rising distances.
struct SlotVisits {
    /// Visits made so far, 0...16,384.
    private(set) var count = 0
    /// No later visit is nearer than this.
    private(set) var reached: UInt64 = 0
    private let weight: UInt64
    private let keys: (UInt32, UInt32, UInt32, UInt32, UInt32, UInt32)
    private var jitter: UInt32
    private let jitterStep: UInt32

    /// Mean distance at weight 1. The farthest slot lies at about 10.3 times this, so distances need 48 bits.
    static let unit: UInt64 = 1 << 44

    init(id: PeerID, weight: Int) {
        self.weight = UInt64(min(max(weight, 1), 1000))
        let bytes = (id.high.littleEndian, id.low.littleEndian)
        func words(_ seed: UInt64) -> (UInt32, UInt32) {
            let hash = withUnsafeBytes(of: bytes) { publicHash($0, seed: seed) }
            return (UInt32(truncatingIfNeeded: hash), UInt32(truncatingIfNeeded: hash >> 32))
        }
        let (first, second, third, fourth) = (words(1), words(2), words(3), words(4))
        keys = (first.0 | 1, first.1, second.0 | 1, second.1, third.0 | 1, third.1)
        jitter = fourth.0
        jitterStep = fourth.1 | 1
    }

    /// The next slot and its distance. Not to be called after 16,384 visits.
    mutating func next() -> (slot: Int, distance: UInt64) {
        // Odd factors, sums and shifted exclusive ors are bijections of 14 bits, and so is what they make together.
        let mask = UInt32(Slot.count - 1)
        var slot = (UInt32(truncatingIfNeeded: count) &* keys.0 &+ keys.1) & mask
        slot ^= slot >> 7
        slot = (slot &* keys.2 &+ keys.3) & mask
        slot ^= slot >> 7
        slot = (slot &* keys.4 &+ keys.5) & mask
        // Of n exponential variables of rate w the k-th smallest lies 1 / w(n - k) above the one before it, in the mean.
        let gap = Self.unit / (weight &* UInt64(max(1, Slot.count - count)))
        jitter = jitter &+ jitterStep
        let distance = reached &+ (gap &* UInt64(jitter >> 16)) >> 16
        reached = reached &+ gap
        count += 1
        return (Int(slot), distance)
    }
}
