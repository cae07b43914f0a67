import Foundation

/// A seeded random number generator, which makes the traffic reproducible.
///
/// The algorithm is SplitMix64 (Steele, Lea, Flood: "Fast Splittable Pseudorandom Number Generators", 2014).
struct SeededGenerator: RandomNumberGenerator, Sendable {
    private var state: UInt64

    init(seed: UInt64) {
        state = seed
    }

    mutating func next() -> UInt64 {
        state &+= 0x9E37_79B9_7F4A_7C15
        var mixed = state
        mixed = (mixed ^ (mixed >> 30)) &* 0xBF58_476D_1CE4_E5B9
        mixed = (mixed ^ (mixed >> 27)) &* 0x94D0_49BB_1331_11EB
        return mixed ^ (mixed >> 31)
    }
}

/// An exact Zipf distribution from which the traffic draws product IDs. The ID of rank k has a probability proportional to 1 / k^exponent.
///
/// Each draw searches a table of cumulative sums instead of using an approximation. The table takes 8 bytes per ID, and a search takes
/// O(log n) time.
struct Zipf: Sendable {
    private let ids: [Int]
    private let cumulative: [Double]

    /// - Parameters:
    ///   - ids: The IDs to draw from. Ranks are assigned in random order, so that adjacent IDs do not have similar popularity.
    ///   - exponent: The skew of the distribution. An exponent of 0 is uniform, and web traffic is typically close to 1.
    init(ids: ClosedRange<Int>, exponent: Double, seed: UInt64) {
        var generator = SeededGenerator(seed: seed)
        self.ids = ids.shuffled(using: &generator)
        var sum = 0.0
        var cumulative: [Double] = []
        cumulative.reserveCapacity(ids.count)
        for rank in 1...ids.count {
            sum += 1 / pow(Double(rank), exponent)
            cumulative.append(sum)
        }
        self.cumulative = cumulative
    }

    func next(using generator: inout SeededGenerator) -> Int {
        let sample = Double.random(in: 0..<cumulative[cumulative.count - 1], using: &generator)
        var low = 0
        var high = cumulative.count - 1
        while low < high {  // Find the first rank whose cumulative sum exceeds the drawn number.
            let middle = (low + high) / 2
            if cumulative[middle] > sample {
                high = middle
            } else {
                low = middle + 1
            }
        }
        return ids[low]
    }
}
