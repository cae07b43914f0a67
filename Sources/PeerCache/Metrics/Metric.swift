internal import PeerCacheEngine

/// One metric of the library: its name, what it means, and where its samples come from. ``all`` is the only list of them: the page `/metrics`,
/// swift-metrics and the tests of the documentation read it.
struct Metric: Sendable {
    enum Kind: String, Sendable { case counter, gauge, histogram }

    enum Source: Sendable {
        /// One counter of each cache, or several that differ in the value of ``Metric/label``.
        case caches([(value: String?, counter: CacheCounter)])
        case peer(PeerCounter)
        case read(@Sendable (PeerFigures) -> [MetricSample])
    }

    /// Before the name of every metric but those of the process, which have the names that Prometheus' client libraries share.
    static let prefix = "peercache_"
    static let loadDuration = "load_duration"

    let name: String
    let kind: Kind
    /// One line.
    let help: String
    /// Of its samples, beside `cluster` and `cache`.
    var label: String?
    var source: Source
    /// Has no prefix and no labels, and is for the page alone: other libraries hand the same to swift-metrics.
    var isOfProcess = false

    var fullName: String { isOfProcess ? name : Self.prefix + name }

    func samples(_ source: PeerFigures) -> [MetricSample] {
        switch self.source {
        case .caches(let counters):
            source.caches.flatMap { cache in
                counters.map { MetricSample(cache.metrics.labels, $0.value, .count(cache.counters.value($0.counter))) }
            }
        case .peer(let counter): [MetricSample(source.labels, nil, .count(source.counters.value(counter)))]
        case .read(let read): read(source)
        }
    }
}

/// One value of a metric.
struct MetricSample: Sendable {
    enum Value: Sendable {
        case count(UInt64)
        /// A counter of time.
        case nanoseconds(UInt64)
        case gauge(Double)
        case histogram(HistogramReading)
    }
    let labels: MetricLabels
    /// Value of the metric's own label.
    let label: String?
    let value: Value

    init(_ labels: MetricLabels, _ label: String?, _ value: Value) { (self.labels, self.label, self.value) = (labels, label, value) }
}
