internal import PeerCacheCore

/// Generates the order in which one peer visits the slots. Each slot is visited once, at increasing distances.
struct SlotVisits {
    /// The pseudo-random function `x * multiplier + increment`. The multiplier is odd, so the function permutes the slot numbers.
    private struct Permutation {
        private let multiplier: UInt32
        private let increment: UInt32

        init(hash: UInt64) {
            multiplier = UInt32(truncatingIfNeeded: hash) | 1
            increment = UInt32(truncatingIfNeeded: hash >> 32)
        }

        func apply(to slot: UInt32) -> UInt32 {
            (slot &* multiplier &+ increment) & UInt32(Slot.count - 1)
        }
    }

    /// Half of the 14 bits in a slot number.
    private static let mixShift: UInt32 = 7
    /// The number of upper bits of `jitter` that place a visit within its gap.
    private static let jitterBits: UInt32 = 16

    /// The number of visits so far, in `0...16_384`.
    private var count = 0
    /// A lower bound on the distance of all later visits.
    private(set) var reached: UInt64 = 0
    private let weight: Int
    private let maxDistance: UInt64
    private let firstPermutation: Permutation
    private let secondPermutation: Permutation
    private let thirdPermutation: Permutation
    private var jitter: UInt32
    private let jitterStep: UInt32

    /// The mean distance for a peer of weight 1. The largest distance is about 10.3 times the mean, so distances need 48 bits.
    static let unit: UInt64 = 1 << 44

    init(id: PeerID, weight: Int, maxDistance: UInt64) {
        self.maxDistance = maxDistance
        self.weight = min(max(weight, 1), MemberLimits.weightMax)

        let idBytes = (id.high.littleEndian, id.low.littleEndian)
        func hashOfID(seed: UInt64) -> UInt64 {
            withUnsafeBytes(of: idBytes) { publicHash($0, seed: seed) }
        }
        firstPermutation = Permutation(hash: hashOfID(seed: 1))
        secondPermutation = Permutation(hash: hashOfID(seed: 2))
        thirdPermutation = Permutation(hash: hashOfID(seed: 3))

        let jitterHash = hashOfID(seed: 4)
        jitter = UInt32(truncatingIfNeeded: jitterHash)
        jitterStep = UInt32(truncatingIfNeeded: jitterHash >> 32) | 1
    }

    var isFinished: Bool { count == Slot.count || reached >= maxDistance }

    /// Returns the next slot and its distance. Do not call this more than 16,384 times.
    mutating func next() -> (slot: Int, distance: UInt64) {
        // Each step (odd multiplication, addition, xor-shift) permutes the 14-bit numbers, so no slot is visited twice.
        var slot = firstPermutation.apply(to: UInt32(truncatingIfNeeded: count))
        slot ^= slot >> Self.mixShift
        slot = secondPermutation.apply(to: slot)
        slot ^= slot >> Self.mixShift
        slot = thirdPermutation.apply(to: slot)

        // Among `n` exponential variables with rate `w`, the expected gap before the `k`-th smallest is `1 / (w * (n - k))`.
        let unvisitedCount = max(1, Slot.count - count)
        // This equals an integer division, because the dividend is below 2^53. On many processors, it is several times faster.
        let gap = UInt64(Int(Double(Self.unit) / Double(weight &* unvisitedCount)))

        jitter = jitter &+ jitterStep
        let fractionOfGap = UInt64(jitter >> (32 - Self.jitterBits))
        let offsetInGap = (gap &* fractionOfGap) >> Self.jitterBits
        let distance = reached &+ offsetInGap
        reached = reached &+ gap
        count += 1
        return (Int(slot), distance)
    }
}
