internal import PeerCacheEngine
internal import CoreMetrics

/// Reports ``Metric/all`` to swift-metrics every second. A counter is reported as its increase since the last report. For a histogram, the
/// reporter records a limited number of durations that approximate the histogram's distribution.
final class MetricsReporter: Sendable {
    /// Identifies a series by its metric's position and its labels.
    private struct Key: Hashable {
        let metric: Int
        let labels: String
        let label: String?
    }

    /// The swift-metrics object of a series, with the totals that it has received so far.
    fileprivate enum Handler {
        case counter(Counter, reported: UInt64)
        case seconds(FloatingPointCounter, reported: UInt64)
        case gauge(Recorder)
        case timer(Timer, reported: [UInt64])
    }

    private struct State {
        /// The handler of each series, and the round in which the series last had a sample.
        var handlers: [Key: (handler: Handler, round: UInt64)] = [:]
        /// The number of reports so far.
        var round: UInt64 = 0
        var timerCount = 0
    }

    /// The maximum number of durations to report per second, in total and per histogram. Backends like StatsD send a packet per duration.
    private static let durationsMax = 2000
    private static let durationsPerHistogramMax = 100
    private let state = Lock(State())
    private let factory: any MetricsFactory

    init(factory: any MetricsFactory) {
        self.factory = factory
    }

    /// Creates a new cache's counters, so that they exist with a value of 0 before the first report. The counters may already exist,
    /// because a cache's name can be registered again with other types. In that case they are left unchanged.
    func register(_ labels: MetricLabels) {
        state.withLock { state in
            for (index, metric) in Metric.all.enumerated() {
                guard case .caches(let counters) = metric.source else { continue }
                for (label, _) in counters where state.handlers[Key(metric: index, labels: labels.text, label: label)] == nil {
                    report(index, metric, MetricSample(labels, label, .count(0)), &state)
                }
            }
        }
    }

    private typealias Sample = (index: Int, metric: Metric, sample: MetricSample)

    /// Reads all samples. Calling this with the reporter's lock held could deadlock. Some samples need a second lock, and cache
    /// registration holds that second lock while it waits for the reporter's lock.
    private static func samples(_ stats: PeerStatistics) -> [Sample] {
        stats.metrics.enumerated().flatMap { index, metric -> [Sample] in
            if metric.isProcessMetric || metric.name == Metric.loadDuration {
                return []
            }
            return metric.samples(stats).map { (index, metric, $0) }
        }
    }

    /// Creates a new peer's metrics without recording values, so that the backend lists them before the peer runs.
    func createHandlers(_ stats: PeerStatistics) {
        let samples = Self.samples(stats)
        state.withLock { state in
            for (index, metric, sample) in samples {
                let key = Key(metric: index, labels: sample.labels.text, label: sample.label)
                state.handlers[key] = (makeHandler(metric, sample), state.round)
            }
        }
    }

    func report(_ stats: PeerStatistics) {
        let samples = Self.samples(stats)
        state.withLock { state in
            state.round += 1
            for (index, metric, sample) in samples {
                report(index, metric, sample, &state)
            }
            // Destroy the series that no longer have samples. Otherwise the series of departed peers would accumulate with every deploy.
            // Keep such a series for one more report, because its cache may have been registered just after `stats` was captured.
            for (key, entry) in state.handlers where entry.round + 1 < state.round {
                entry.handler.destroy()
                state.handlers[key] = nil
            }
            state.timerCount = state.handlers.values.count { $0.handler.isTimer }
        }
    }

    private func report(_ index: Int, _ metric: Metric, _ sample: MetricSample, _ state: inout State) {
        let key = Key(metric: index, labels: sample.labels.text, label: sample.label)
        var handler = state.handlers[key]?.handler ?? makeHandler(metric, sample)
        let share = Self.durationsMax / max(1, state.timerCount)
        handler.report(sample.value, durationsMax: UInt64(min(Self.durationsPerHistogramMax, share)))
        state.handlers[key] = (handler, state.round)
    }

    private func makeHandler(_ metric: Metric, _ sample: MetricSample) -> Handler {
        let name = metric.fullName
        var labels = sample.labels.pairs
        if let labelName = metric.label, let labelValue = sample.label {
            labels.append((labelName, labelValue))
        }
        return switch sample.value {
        case .count:
            .counter(Counter(label: name, dimensions: labels, factory: factory), reported: 0)
        case .nanoseconds:
            .seconds(FloatingPointCounter(label: name, dimensions: labels, factory: factory), reported: 0)
        case .gauge:
            .gauge(Recorder(label: name, dimensions: labels, aggregate: false, factory: factory))
        case .histogram(let reading):
            .timer(Timer(label: name, dimensions: labels, factory: factory), reported: reading.counts.map { _ in 0 })
        }
    }
}

extension MetricsReporter.Handler {
    var isTimer: Bool {
        guard case .timer = self else { return false }
        return true
    }

    mutating func report(_ value: MetricSample.Value, durationsMax: UInt64) {
        switch (self, value) {
        case (.counter(let counter, let reported), .count(let total)):
            let increase = Self.delta(reported, total)
            if increase > 0 {
                counter.increment(by: Int64(clamping: increase))
            }
            self = .counter(counter, reported: total)
        case (.seconds(let counter, let reported), .nanoseconds(let total)):
            let increase = Self.delta(reported, total)
            if increase > 0 {
                counter.increment(by: MeasuredTime(nanoseconds: Double(increase)).seconds)
            }
            self = .seconds(counter, reported: total)
        case (.gauge(let recorder), .gauge(let value)):
            recorder.record(value)
        case (.timer(let timer, let reported), .histogram(let reading)):
            let increases = zip(reported, reading.counts).map { Self.delta($0, $1) }
            Self.record(increases, in: reading.buckets, on: timer, durationsMax: durationsMax)
            self = .timer(timer, reported: reading.counts)
        default:
            break  // All samples of a metric have the same kind.
        }
    }

    /// Returns the increase since the last report. A lower total means that the counter was reset by a new connection.
    private static func delta(_ reported: UInt64, _ total: UInt64) -> UInt64 {
        total >= reported ? total - reported : total
    }

    /// Records a histogram on `timer`. Each duration is recorded as the midpoint of its bucket. If there are more than `durationsMax`
    /// durations, the counts are scaled down, but every non-empty bucket is still recorded at least once.
    private static func record(_ increase: [UInt64], in buckets: DurationBuckets, on timer: Timer, durationsMax: UInt64) {
        let total = increase.reduce(0, &+)
        if total == 0 {
            return
        }
        for (index, count) in increase.enumerated() where count > 0 {
            let lower = index == 0 ? TimeSpan.zero : buckets.bounds[index - 1]
            let upper = index < buckets.bounds.count ? buckets.bounds[index] : lower
            let midpoint = (lower + upper) / 2
            var times = count
            if total > durationsMax {
                let share = Double(count) / Double(total)
                times = max(1, UInt64(share * Double(durationsMax)))
            }
            for _ in 0..<times {
                timer.recordNanoseconds(midpoint.nanoseconds)
            }
        }
    }

    func destroy() {
        switch self {
        case .counter(let counter, _):
            counter.destroy()
        case .seconds(let counter, _):
            counter.destroy()
        case .gauge(let recorder):
            recorder.destroy()
        case .timer(let timer, _):
            timer.destroy()
        }
    }
}
