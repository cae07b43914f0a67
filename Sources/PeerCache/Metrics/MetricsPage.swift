internal import PeerCacheEngine

/// Renders ``Metric/all`` in the Prometheus text format 0.0.4 for the admin port.
struct MetricsPage {
    static let contentType = "text/plain; version=0.0.4; charset=utf-8"

    private var buffer = ByteBuffer()

    /// Renders the page, which has about 200 lines for the peer and 100 for each cache. Takes O(samples) time.
    static func text(_ stats: PeerStatistics) -> ByteBuffer {
        var stats = stats
        var page = MetricsPage()
        stats.process = ProcessStatistics()
        page.buffer.reserveCapacity(32 * 1024 + stats.caches.count * 12 * 1024)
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
                labels += "\(labels.isEmpty ? "" : ",")\(labelName)=\"\(MetricLabels.escaped(value))\""
            }
            switch sample.value {
            case .count(let count):
                line(name, labels, count)
            case .nanoseconds(let count):
                writeLine(name, labels, Double(count) / 1_000_000_000)
            case .gauge(let value):
                writeLine(name, labels, value)
            case .histogram(let reading):
                write(name, labels, reading)
            }
        }
    }

    private mutating func write(_ name: String, _ labels: String, _ reading: HistogramReading) {
        let start = "\(name)_bucket{\(labels)\(labels.isEmpty ? "" : ",")le=\""
        var sum: UInt64 = 0
        for (bound, count) in zip(reading.buckets.labels, reading.counts) {
            sum &+= count
            buffer.writeString(start)
            buffer.writeString(bound)
            buffer.writeStaticString("\"} ")
            write(sum)
        }
        writeLine(name + "_sum", labels, Double(reading.nanoseconds) / 1_000_000_000)
        line(name + "_count", labels, sum)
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

    private mutating func writeLine(_ name: String, _ labels: String, _ value: Double) {
        if let whole = UInt64(exactly: value) {
            return line(name, labels, whole)
        }
        writeSeriesName(name, labels)
        buffer.writeString("\(value)\n")
    }

    private mutating func line(_ name: String, _ labels: String, _ value: UInt64) {
        writeSeriesName(name, labels)
        write(value)
    }

    private mutating func write(_ value: UInt64) {
        buffer.writeString(String(value))
        buffer.writeStaticString("\n")
    }
}
