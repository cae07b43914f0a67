internal import PeerCacheEngine

/// Renders ``Metric/all`` in the Prometheus text format 0.0.4 for the admin port.
struct MetricsPage {
    static let contentType = "text/plain; version=0.0.4; charset=utf-8"

    /// Estimates of the page's size, which avoid growing the buffer.
    private static let bytesForPeer = 32 * 1024
    private static let bytesPerCache = 12 * 1024

    private var buffer = ByteBuffer()

    /// Renders the page, which has about 200 lines for the peer and 100 for each cache. Takes O(samples) time.
    static func text(_ stats: PeerStatistics) -> ByteBuffer {
        var stats = stats
        var page = MetricsPage()
        stats.process = ProcessStatistics()
        page.buffer.reserveCapacity(bytesForPeer + stats.caches.count * bytesPerCache)
        for metric in stats.metrics {
            page.write(metric, metric.samples(stats))
        }
        return page.buffer
    }

    private mutating func write(_ metric: Metric, _ samples: [MetricSample]) {
        if samples.isEmpty {
            return
        }
        let name = metric.fullName
        buffer.writeString("# HELP \(name) \(metric.help)\n# TYPE \(name) \(metric.kind.rawValue)\n")
        for sample in samples {
            var labels = sample.labels.text
            if let labelName = metric.label, let value = sample.label {
                labels = Self.appending("\(labelName)=\"\(MetricLabels.escaped(value))\"", to: labels)
            }
            switch sample.value {
            case .count(let count):
                writeLine(name, labels: labels, count: count)
            case .nanoseconds(let count):
                writeLine(name, labels: labels, value: MeasuredTime(nanoseconds: Double(count)).seconds)
            case .gauge(let value):
                writeLine(name, labels: labels, value: value)
            case .histogram(let reading):
                writeHistogram(name, labels: labels, reading: reading)
            }
        }
    }

    private static func appending(_ label: String, to labels: String) -> String {
        labels.isEmpty ? label : "\(labels),\(label)"
    }

    private mutating func writeHistogram(_ name: String, labels: String, reading: HistogramReading) {
        // Each bucket's line is the same up to its bound.
        let start = "\(name)_bucket{" + Self.appending("le=\"", to: labels)
        var sum: UInt64 = 0
        for (bound, count) in zip(reading.buckets.labels, reading.counts) {
            sum &+= count
            buffer.writeString(start)
            buffer.writeString(bound)
            buffer.writeStaticString("\"} ")
            endLine(with: sum)
        }
        writeLine(name + "_sum", labels: labels, value: reading.sum.seconds)
        writeLine(name + "_count", labels: labels, count: sum)
    }

    private mutating func writeSeriesName(_ name: String, _ labels: String) {
        buffer.writeString(name)
        if !labels.isEmpty {
            buffer.writeStaticString("{")
            buffer.writeString(labels)
            buffer.writeStaticString("}")
        }
        buffer.writeStaticString(" ")
    }

    private mutating func writeLine(_ name: String, labels: String, value: Double) {
        if let whole = UInt64(exactly: value) {
            writeLine(name, labels: labels, count: whole)
            return
        }
        writeSeriesName(name, labels)
        buffer.writeString("\(value)\n")
    }

    private mutating func writeLine(_ name: String, labels: String, count: UInt64) {
        writeSeriesName(name, labels)
        endLine(with: count)
    }

    private mutating func endLine(with count: UInt64) {
        buffer.writeString(String(count))
        buffer.writeStaticString("\n")
    }
}
