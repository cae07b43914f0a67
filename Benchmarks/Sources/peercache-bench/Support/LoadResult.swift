import Histogram

/// The throughput and latencies that one run of a load generator measured.
struct LoadResult: Sendable, Decodable {
    var operations: Int
    /// The number of operations per second.
    var throughput: Double
    /// Latency percentiles in microseconds.
    var p50: Double
    var p95: Double
    var p99: Double
    /// Further latencies in microseconds. They are nil if the load generator does not report them.
    var p90: Double?
    var p999: Double?
    var max: Double?
    /// The servers' CPU time per operation in microseconds, or nil if it was not measured.
    var answering: Double?

    /// Returns a copy of this result that includes the servers' CPU time per operation.
    /// - Parameter before: The CPU time that the servers had used when the run started, in nanoseconds.
    func withServerCPUTime(by processes: [Int32], since before: UInt64) throws -> LoadResult {
        var result = self
        if !processes.isEmpty, operations > 0 {
            result.answering = Double(try Clock.processNanoseconds(of: processes) - before) / 1000 / Double(operations)
        }
        return result
    }
}

/// A latency histogram for one or more callers. It is a value type, so each caller can record into its own copy without a lock.
struct Latencies: Sendable, Codable {
    /// The latencies in nanoseconds, up to one minute, with a precision of 1 %. Fifty histograms of this size fit in the CPU cache.
    private var histogram = Histogram<UInt32>(highestTrackableValue: 60_000_000_000, numberOfSignificantValueDigits: .two)

    var count: Int { Int(histogram.totalCount) }

    mutating func record(_ nanoseconds: UInt64) {
        histogram.record(nanoseconds)
    }

    mutating func add(_ other: Latencies) {
        histogram.add(other.histogram)
    }

    func result(seconds: Double) -> LoadResult {
        func microseconds(_ percentile: Double) -> Double {
            Double(histogram.valueAtPercentile(percentile)) / 1000
        }
        return LoadResult(
            operations: count,
            throughput: Double(count) / seconds,
            p50: microseconds(50),
            p95: microseconds(95),
            p99: microseconds(99),
            p90: microseconds(90),
            p999: microseconds(99.9),
            max: microseconds(100)
        )
    }
}
