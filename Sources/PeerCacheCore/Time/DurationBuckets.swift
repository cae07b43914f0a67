/// The bucket boundaries of a latency histogram, for metrics.
package struct DurationBuckets: Sendable {
    /// The upper bounds in ascending order. An additional bucket counts the durations above the last bound.
    package let bounds: [TimeSpan]
    /// The bounds in seconds, formatted for the Prometheus label `le`.
    package let labels: [String]

    init(bounds: [TimeSpan]) {
        self.bounds = bounds
        labels = bounds.map { "\($0.seconds)" } + ["+Inf"]
    }

    /// The buckets for operations and remote calls. Durations range from 0.1 ms within a data centre to 10 s for a slow load.
    package static let calls = DurationBuckets(bounds: [
        .microseconds(100), .microseconds(250), .microseconds(500), .milliseconds(1), .microseconds(2500), .milliseconds(5),
        .milliseconds(10), .milliseconds(25), .milliseconds(100), .milliseconds(500), .seconds(2), .seconds(10),
    ])
    /// The buckets for loader calls.
    package static let loads = DurationBuckets(bounds: [
        .milliseconds(5), .milliseconds(10), .milliseconds(25), .milliseconds(50), .milliseconds(100), .milliseconds(250),
        .milliseconds(500), .seconds(1), .milliseconds(2500), .seconds(5), .seconds(10),
    ])
    /// The buckets for the time that a task waits for an event loop.
    package static let delays = DurationBuckets(bounds: [
        .milliseconds(1), .milliseconds(5), .milliseconds(20), .milliseconds(50), .milliseconds(100), .milliseconds(200),
        .milliseconds(500), .seconds(2),
    ])

    /// Returns the bucket for a duration. A linear search is enough, because most durations are in the first buckets.
    package func index(of duration: TimeSpan) -> Int {
        var index = 0
        while index < bounds.count, duration > bounds[index] {
            index += 1
        }
        return index
    }
}

extension [UInt64] {
    /// Estimates a quantile from a histogram's counts, interpolating linearly like Prometheus' `histogram_quantile`. The
    /// result is capped at the last bound. Returns `nil` if the histogram is empty.
    package func quantile(_ fraction: Double, _ buckets: DurationBuckets) -> MeasuredTime? {
        let total = reduce(0, &+)
        guard total > 0, count == buckets.labels.count else { return nil }
        let rank = fraction * Double(total)
        var countBelow = 0.0
        for (index, bound) in buckets.bounds.enumerated() {
            let countInBucket = Double(self[index])
            if countInBucket > 0, countBelow + countInBucket >= rank {
                let lower = index == 0 ? 0 : Double(buckets.bounds[index - 1].nanoseconds)
                let width = Double(bound.nanoseconds) - lower
                let rankInBucket = rank - countBelow
                return MeasuredTime(nanoseconds: lower + width * rankInBucket / countInBucket)
            }
            countBelow += countInBucket
        }
        return buckets.bounds.last.map { MeasuredTime($0) }
    }
}
