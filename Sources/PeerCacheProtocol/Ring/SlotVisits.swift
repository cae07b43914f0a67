internal import PeerCacheCore

/// Generates the order in which one peer visits the slots. Each slot is visited once, at increasing distances.
struct SlotVisits {
    /// The number of visits so far, in `0...16_384`.
    private(set) var count = 0
    /// A lower bound on the distance of all later visits.
    private(set) var reached: UInt64 = 0
    private let weight: UInt64
    private let keys: (UInt32, UInt32, UInt32, UInt32, UInt32, UInt32)
    private var jitter: UInt32
    private let jitterStep: UInt32

    /// The mean distance for a peer of weight 1. The largest distance is about 10.3 times the mean, so distances need 48 bits.
    static let unit: UInt64 = 1 << 44

    init(id: PeerID, weight: Int) {
        self.weight = UInt64(min(max(weight, 1), 1000))
        let bytes = (id.high.littleEndian, id.low.littleEndian)
        func words(_ seed: UInt64) -> (UInt32, UInt32) {
            let hash = withUnsafeBytes(of: bytes) { publicHash($0, seed: seed) }
            return (UInt32(truncatingIfNeeded: hash), UInt32(truncatingIfNeeded: hash >> 32))
        }
        let first = words(1)
        let second = words(2)
        let third = words(3)
        let fourth = words(4)
        keys = (first.0 | 1, first.1, second.0 | 1, second.1, third.0 | 1, third.1)
        jitter = fourth.0
        jitterStep = fourth.1 | 1
    }

    /// Returns the next slot and its distance. Do not call this more than 16,384 times.
    mutating func next() -> (slot: Int, distance: UInt64) {
        // Each step (odd multiplication, addition, xor-shift) permutes the 14-bit numbers, so no slot is visited twice.
        let mask = UInt32(Slot.count - 1)
        var slot = (UInt32(truncatingIfNeeded: count) &* keys.0 &+ keys.1) & mask
        slot ^= slot >> 7
        slot = (slot &* keys.2 &+ keys.3) & mask
        slot ^= slot >> 7
        slot = (slot &* keys.4 &+ keys.5) & mask
        // Among `n` exponential variables with rate `w`, the expected gap before the `k`-th smallest is `1 / (w * (n - k))`.
        let gap = Self.unit / (weight &* UInt64(max(1, Slot.count - count)))
        jitter = jitter &+ jitterStep
        let distance = reached &+ (gap &* UInt64(jitter >> 16)) >> 16
        reached = reached &+ gap
        count += 1
        return (Int(slot), distance)
    }
}
