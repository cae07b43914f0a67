/// One process's use of the features other than plain caches. It is part of the JSON of ``PeerStatus``.
///
/// It repeats the metrics of the plug-ins under their published names, so a feature needs no second set of counters.
package struct FeatureReport: Codable, Sendable {
    /// An edge of the dependency graph: `cache` lists `input` in its `dependsOn`.
    package struct Dependency: Codable, Sendable, Hashable {
        let cache: String
        let input: String

        package init(cache: String, input: String) {
            self.cache = cache
            self.input = input
        }
    }

    /// The state of an `Everywhere` value in one process.
    package struct EverywhereState: Codable, Sendable {
        /// The value's age, or nil if it has not been loaded yet.
        let ageSeconds: Int?

        package init(ageSeconds: Int?) {
            self.ageSeconds = ageSeconds
        }
    }

    static let metricsMax = 32
    /// A report has one name more than a table shows, so that the table can say that it is incomplete.
    static let namesMax = Table.rowsMax + 1
    static let dependenciesMax = 256
    private static let nameBytesMax = 128

    /// The values by metric, and then by the name of the limiter, singleton or other instance of a feature. A counter has its increase in
    /// the last minute, and a gauge its current value.
    let metrics: [String: [String: UInt64]]
    let dependencies: [Dependency]
    /// The `Everywhere` values by name, or nil if the process does not report them.
    let everywhere: [String: EverywhereState]?

    /// Creates a report, and drops whatever exceeds the limits. Every peer keeps the first names in sort order, so their sums are complete.
    package init(metrics: [String: [String: UInt64]], dependencies: [Dependency], everywhere: [String: EverywhereState]? = nil) {
        self.metrics = Self.first(Self.metricsMax, of: metrics).mapValues { values in
            Self.first(Self.namesMax, of: values).mapValues { PeerStatus.bounded($0) }
        }
        let valid = dependencies.filter { Self.isValid($0.cache) && Self.isValid($0.input) }
        self.dependencies = Array(valid.prefix(Self.dependenciesMax))
        self.everywhere = everywhere.map { Self.first(Self.namesMax, of: $0) }
    }

    var bounded: FeatureReport { FeatureReport(metrics: metrics, dependencies: dependencies, everywhere: everywhere) }

    subscript(metric: FeatureMetric) -> [String: UInt64] { metrics[metric.rawValue] ?? [:] }

    private static func first<Value>(_ count: Int, of values: [String: Value]) -> [String: Value] {
        let names = Set(values.keys.filter(isValid).sorted().prefix(count))
        return values.filter { names.contains($0.key) }
    }

    private static func isValid(_ name: String) -> Bool {
        name.utf8.count <= nameBytesMax
    }
}
