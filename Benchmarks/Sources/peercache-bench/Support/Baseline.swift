import ArgumentParser

/// Another system that the RPC benchmarks run under the same load as PeerCache.
protocol Baseline: AnyObject {
    /// Returns the name of the system's equivalent operation, or nil if it has none.
    func name(of operation: RpcLoad.Operation, callers: Int) -> String?
    /// Repeats the operation on random keys and blocks until the run ends. After a run of removals, the keys are stored again.
    func run(_ operation: RpcLoad.Operation, callers: Int, seconds: Double) throws -> LoadResult
    func stop()
}

extension Baseline {
    /// Runs the operation and returns its name and result, or returns nil if the system does not support it.
    func result(_ operation: RpcLoad.Operation, callers: Int, seconds: Double) throws -> BaselineResult? {
        try name(of: operation, callers: callers).map {
            BaselineResult(name: $0, load: try run(operation, callers: callers, seconds: seconds))
        }
    }
}

/// The result of another system's run, with the name under which it is reported.
struct BaselineResult {
    var name: String
    var load: LoadResult
}

extension Measurements {
    /// Adds the throughput, latency percentiles and server CPU time of one run, each paired with the other systems' results.
    mutating func add(_ name: String, _ own: LoadResult, against baselines: [BaselineResult]) {
        let metrics: [(String, KeyPath<LoadResult, Double>, String)] = [
            ("throughput", \.throughput, "1/s"), ("p50", \.p50, "µs"), ("p95", \.p95, "µs"), ("p99", \.p99, "µs"),
        ]
        for (statistic, path, unit) in metrics {
            add("\(name).\(statistic)", own[keyPath: path], unit, against: baselines) { $0[keyPath: path] }
        }
        guard let answering = own.answering else { return }
        add("\(name).answering", answering, "µs", against: baselines.filter { $0.load.answering != nil }) { $0.answering ?? .nan }
    }

    /// Adds one value. For comparison, it also adds the same statistic from each of the `baselines`.
    mutating func add(
        _ metric: String,
        _ value: Double,
        _ unit: String,
        against baselines: [BaselineResult],
        _ statistic: (LoadResult) -> Double
    ) {
        if baselines.isEmpty {
            add(metric, value, unit)
        }
        for baseline in baselines {
            add(metric, value, unit, peer: (baseline.name, statistic(baseline.load)))
        }
    }
}

/// Parses an option's comma-separated list of positive integers.
func positiveNumbers(_ text: String, _ option: String) throws -> [Int] {
    try list(text, option) { Int($0).flatMap { $0 > 0 ? $0 : nil } }
}

/// Parses an option's comma-separated list, and throws if an element is invalid.
func list<Element>(_ text: String, _ option: String, _ element: (String) -> Element?) throws -> [Element] {
    try text.split(separator: ",").map {
        guard let element = element(String($0)) else {
            throw ValidationError("\(option): \"\($0)\" is not a valid value")
        }
        return element
    }
}

/// Parses an option's comma-separated list of an enum's cases. The error for an unknown one lists them all.
func choices<Choice: CaseIterable & RawRepresentable<String>>(_ text: String, _ option: String) throws -> [Choice] {
    try text.split(separator: ",", omittingEmptySubsequences: false).map { name in
        guard let choice = Choice(rawValue: String(name)) else {
            let names = Choice.allCases.map(\.rawValue).joined(separator: ", ")
            throw ValidationError("\(option): \"\(name)\" is not one of \(names)")
        }
        return choice
    }
}
