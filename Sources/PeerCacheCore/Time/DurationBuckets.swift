/// The bounds of a histogram of durations.
package struct DurationBuckets: Sendable {
    /// Upper bounds, ascending; what is longer than the last has a bucket of its own.
    package let nanoseconds: [Int64]
    /// The bounds in seconds, as Prometheus writes them: the label `le`.
    package let labels: [String]

    init(microseconds: [Int64]) {
        nanoseconds = microseconds.map { $0 * 1000 }
        labels = microseconds.map { "\(Double($0) / 1_000_000)" } + ["+Inf"]
    }

    /// Operations and calls: a call within a data centre takes 0.1 ms, one that loads up to ten seconds.
    package static let calls = DurationBuckets(
        microseconds: [100, 250, 500, 1000, 2500, 5000, 10_000, 25_000, 100_000, 500_000, 2_000_000, 10_000_000])
    /// Loaders.
    package static let loads = DurationBuckets(
        microseconds: [5000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 2_500_000, 5_000_000, 10_000_000])
    /// What waits for an event loop.
    package static let delays = DurationBuckets(microseconds: [1000, 5000, 20_000, 50_000, 100_000, 200_000, 500_000, 2_000_000])

    /// O(buckets); most durations are in the first ones.
    package func index(of duration: Int64) -> Int {
        var index = 0
        while index < nanoseconds.count, duration > nanoseconds[index] { index += 1 }
        return index
    }
}

extension [UInt64] {
    /// The duration, in nanoseconds, that a share of those in a histogram's counts did not exceed: within its bucket in proportion, as Prometheus'
    /// `histogram_quantile` does it. Nil: there are none. Above the last bound: that bound.
    package func quantile(_ share: Double, _ buckets: DurationBuckets) -> Double? {
        let total = reduce(0, &+)
        guard total > 0, count == buckets.labels.count else { return nil }
        let rank = share * Double(total)
        var below = 0.0
        for (index, bound) in buckets.nanoseconds.enumerated() {
            let inside = Double(self[index])
            if inside > 0, below + inside >= rank {
                let lower = index == 0 ? 0 : Double(buckets.nanoseconds[index - 1])
                return lower + (Double(bound) - lower) * (rank - below) / inside
            }
            below += inside
        }
        return buckets.nanoseconds.last.map(Double.init)
    }
}
