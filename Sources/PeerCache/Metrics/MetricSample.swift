internal import PeerCacheEngine

/// The current value of one series of a ``Metric``.
struct MetricSample: Sendable {
    enum Value: Sendable {
        case count(UInt64)
        /// A counter that accumulates time.
        case nanoseconds(UInt64)
        case gauge(Double)
        case histogram(HistogramReading)
    }

    let labels: MetricLabels
    /// The value of the metric's additional label.
    let label: String?
    let value: Value

    init(_ labels: MetricLabels, _ label: String?, _ value: Value) {
        self.labels = labels
        self.label = label
        self.value = value
    }
}
