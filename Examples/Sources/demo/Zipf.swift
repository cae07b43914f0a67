import Foundation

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
