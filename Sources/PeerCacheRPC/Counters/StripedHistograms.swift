/// Histograms of durations that threads record without sharing a cache line: one for each case of `Series`.
package struct StripedHistograms<Series: CaseIterable & RawRepresentable & Sendable>: Sendable where Series.RawValue == Int {
    package let buckets: DurationBuckets
    private let storage: StripedCounters<Series>.Storage
    /// The counts of a series, then the sum of its durations.
    private let width: Int

    package init(_ buckets: DurationBuckets) {
        self.buckets = buckets
        width = buckets.labels.count + 1
        storage = StripedCounters<Series>.Storage(names: width * Series.allCases.count)
    }

    /// Two additions, no lock.
    package func record(_ series: Series, nanoseconds: Int64) {
        let start = series.rawValue * width
        storage.add(at: start + buckets.index(of: nanoseconds), 1)
        storage.add(at: start + width - 1, UInt64(max(0, nanoseconds)))
    }

    /// From a reading of the monotonic clock until now.
    package func record(_ series: Series, since began: Int64) { record(series, nanoseconds: ClusterClock.monotonicNanoseconds &- began) }

    /// All that was recorded since the start. O(buckets × stripes).
    package func reading(_ series: Series) -> HistogramReading {
        let start = series.rawValue * width
        return HistogramReading(
            buckets: buckets, counts: (start..<start + width - 1).map { storage.value(at: $0) },
            nanoseconds: storage.value(at: start + width - 1))
    }
}

/// One histogram at one moment, or what it gained between two.
package struct HistogramReading: Sendable {
    package let buckets: DurationBuckets
    /// For each bucket, not cumulative; the last has what is above all bounds.
    package var counts: [UInt64]
    /// The sum of all durations.
    package var nanoseconds: UInt64

    package var count: UInt64 { counts.reduce(0, &+) }
}
