/// One failure detection measurement together with its target.
public struct GossipMeasurement: Sendable {
    /// The name of the measurement. Its parts are separated by dots: the table, the cluster size, the loss rate and the measured quantity.
    public var metric: String
    /// The measured value.
    public var value: Double
    /// The unit of both the value and the target.
    public var unit: String
    /// The highest acceptable value, or nil if there is no target.
    public var bar: Double?
    /// A description of the sample size, such as the number of crashes, runs or hours.
    public var basis: String
    /// Whether the value meets the target, or nil if there is no target.
    public var meetsTarget: Bool? { bar.map { value <= $0 } }

    init(_ metric: String, _ value: Double, _ unit: String, bar: Double? = nil, basis: String) {
        self.metric = metric
        self.value = value
        self.unit = unit
        self.bar = bar
        self.basis = basis
    }
}

/// The options that select which tables of the gossip benchmark run, and with how many samples.
public struct GossipOptions: Sendable {
    /// A group of related measurements.
    public enum Table: String, Sendable, CaseIterable {
        /// Failures in which a host or its network disappears without closing connections.
        case silent
        /// Killed processes (`kill -9`), and faults that only resemble a crash.
        case crash
        /// Pauses, partitions, startup, graceful leaves and large clusters.
        case other
        /// Random faults, with a check for invariant violations.
        case random
    }

    /// The tables to run.
    public var tables = Table.allCases
    /// The cluster sizes. Each table uses only the sizes that it supports.
    public var sizes = [3, 16, 128]
    /// The packet loss rates, in percent.
    public var losses: [UInt32] = [0, 5, 30]
    /// The number of crashes per row. Clusters of 1,000 members use a tenth of this number.
    public var crashes = 300
    /// Scales how long the benchmark simulates a cluster without failures. At 1, it simulates 100 h for up to 16 members, 10 h for 128
    /// members and 1 h for 1,000 members. The targets assume a scale of 1.
    public var hoursScale = 0.1
    /// The number of times per row that the connections of a live peer are reset.
    public var resets = 1_000
    /// The number of random scenarios, each of which simulates one or two minutes.
    public var scenarios = 400
    /// Whether to measure two more variants for comparison: the fast gossip profile, and gossip over datagrams instead of streams.
    public var compares = true
    /// The random seed for all rows.
    public var seed: UInt64 = 1

    /// Creates options that run every table with the default sample sizes.
    public init() {}

    /// Options with small clusters and few crashes, which finish in seconds.
    public static var quick: GossipOptions {
        var options = GossipOptions()
        options.sizes = [3, 16]
        options.losses = [0, 5]
        options.crashes = 10
        options.hoursScale = 0.002
        options.resets = 30
        options.scenarios = 50
        return options
    }
}

extension [Int64] {
    /// Returns a percentile of the durations, converted from nanoseconds to seconds. Returns 0 if the array is empty. The array does not
    /// need to be sorted.
    func seconds(atPercent percent: Int) -> Double {
        if isEmpty {
            return 0
        }
        let sorted = sorted()
        let rank = Swift.max(1, (sorted.count * percent + 99) / 100)
        return Double(sorted[Swift.min(sorted.count, rank) - 1]) / 1e9
    }
}
