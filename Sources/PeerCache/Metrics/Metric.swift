internal import PeerCacheEngine

/// The definition of one metric, with its name, help text and source of samples. ``all`` lists the built-in metrics, and is shared by the
/// `/metrics` page, the swift-metrics reporter and the documentation tests. Other products add theirs through ``MetricSource``.
struct Metric: Sendable {
    enum Kind: String, Sendable {
        case counter
        case gauge
        case histogram
    }

    enum Source: Sendable {
        /// Each cache reports one sample per listed counter. If there are several counters, ``Metric/label`` is set to each one's `value`.
        case caches([(value: String?, counter: CacheCounter)])
        case peer(PeerCounter)
        case read(@Sendable (PeerStatistics) -> [MetricSample])
    }

    /// The prefix of all metric names, except for the process metrics, which use the standard names of the Prometheus client libraries.
    static let prefix = "peercache_"
    static let loadDuration = "load_duration"

    let name: String
    let kind: Kind
    let help: String
    /// The name of the label that this metric has in addition to `cluster` and `cache`.
    var label: String?
    var source: Source
    /// Whether this is a process metric, such as CPU time. These have no prefix or labels. They appear only on `/metrics`, because other
    /// libraries already report them to swift-metrics.
    var isProcessMetric = false

    var fullName: String { isProcessMetric ? name : Self.prefix + name }

    func samples(_ stats: PeerStatistics) -> [MetricSample] {
        switch source {
        case .caches(let counters):
            stats.caches.flatMap { cache in
                let statistics = cache.statistics
                return counters.map { label, counter in
                    MetricSample(statistics.metrics.labels, label, .count(statistics.counters.value(counter)))
                }
            }
        case .peer(let counter):
            [MetricSample(stats.labels, nil, .count(stats.counters.value(counter)))]
        case .read(let read):
            read(stats)
        }
    }
}
