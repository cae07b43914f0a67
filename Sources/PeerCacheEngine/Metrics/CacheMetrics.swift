package import CoreMetrics

/// The counters and latency histograms of one cache. They belong to its base name, so all versions and registrations share them.
package final class CacheMetrics: Sendable {
    package enum Operation: Int, CaseIterable, Sendable {
        case get
        case getMany
        case set
        case remove
    }

    package enum SingleSeries: Int, CaseIterable, Sendable {
        case all
    }

    /// Records the durations of loader calls.
    package struct Loads: Sendable {
        package let durations = StripedHistograms<SingleSeries>(.loads, striping: .shared)
        package let timer: Timer?

        package func record(_ duration: TimeSpan) {
            durations.record(.all, duration: duration)
            timer?.recordNanoseconds(duration.nanoseconds)
        }
    }

    package let labels: MetricLabels
    let counters = StripedCounters<CacheCounter>()
    let errors = StripedCounters<ErrorKind>(striping: .shared)
    /// The places in the store that the cache's versions have had.
    package let storeIndices = Lock<Set<CacheIndex>>([])
    package let loadError = Lock<(any Error)?>(nil)
    /// The latency of this process's operations. Near-cache hits are excluded, because reading the clock would slow them noticeably.
    package let operations = StripedHistograms<Operation>(.calls)
    package let loadDuration: Loads

    package init(labels: MetricLabels, loadTimer: Timer?) {
        self.labels = labels
        loadDuration = Loads(timer: loadTimer)
    }
}
