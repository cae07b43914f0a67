/// One duration histogram for each case of `Series`. Threads add to separate copies (stripes), so they do not contend for cache lines.
package struct StripedHistograms<Series: CaseIterable & RawRepresentable & Sendable>: Sendable where Series.RawValue == Int {
    package let buckets: DurationBuckets
    private let storage: StripedCounters<Series>.Storage
    /// The number of words per series: one count for each bucket, followed by the sum of the durations.
    private let wordsPerSeries: Int

    package init(_ buckets: DurationBuckets, striping: Striping = .perThread) {
        self.buckets = buckets
        wordsPerSeries = buckets.labels.count + 1
        storage = StripedCounters<Series>.Storage(counterCount: wordsPerSeries * Series.allCases.count, striping: striping)
    }

    /// Records a duration. This costs two atomic additions and takes no lock.
    package func record(_ series: Series, duration: TimeSpan) {
        let start = series.rawValue * wordsPerSeries
        storage.add(at: start + buckets.index(of: duration), 1)
        let sumIndex = start + wordsPerSeries - 1
        storage.add(at: sumIndex, UInt64(clamping: duration.nanoseconds))
    }

    /// Records the time that has elapsed since `startedAt`.
    package func record(_ series: Series, since startedAt: MonotonicTime) {
        record(series, duration: ClusterClock.monotonicNow - startedAt)
    }

    /// Returns the totals of a series, in O(buckets × stripes).
    package func reading(_ series: Series) -> HistogramReading {
        let start = series.rawValue * wordsPerSeries
        let sumIndex = start + wordsPerSeries - 1
        let counts = (start..<sumIndex).map { storage.value(at: $0) }
        return HistogramReading(buckets: buckets, counts: counts, sum: TotalTime(nanoseconds: storage.value(at: sumIndex)))
    }
}

/// A snapshot of a histogram, or the difference between two snapshots.
package struct HistogramReading: Sendable {
    package let buckets: DurationBuckets
    /// The count in each bucket, not cumulative. The last bucket counts the durations that exceed all bounds.
    package var counts: [UInt64]
    /// The sum of all durations.
    package var sum: TotalTime
}
