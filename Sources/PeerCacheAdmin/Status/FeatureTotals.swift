/// Combines the ``FeatureReport`` of every process that the page can see.
struct FeatureTotals: Sendable {
    struct Reporter: Sendable {
        /// The member, or nil for the observer that serves the page.
        let member: ClusterStatus.Member?
        let report: FeatureReport
    }

    private var reporters: [Reporter] = []
    /// The members that sent no report, because they did not respond or had no room for it.
    private(set) var missingMembers: [ClusterStatus.Member] = []

    init(_ status: ClusterStatus) {
        for member in status.present {
            if let report = member.reported?.features {
                reporters.append(Reporter(member: member, report: report))
            } else {
                missingMembers.append(member)
            }
        }
        if let report = status.observerFeatures {
            reporters.append(Reporter(member: nil, report: report))
        }
    }

    /// The inputs that any process declares for each cache.
    var inputsByCache: [String: Set<String>] {
        var inputs: [String: Set<String>] = [:]
        for dependency in reporters.flatMap(\.report.dependencies) {
            inputs[dependency.cache, default: []].insert(dependency.input)
        }
        return inputs
    }

    /// The ages in seconds of each `Everywhere` value, with nil for each process that has not loaded it yet.
    var everywhereAges: [String: [Int?]] {
        var ages: [String: [Int?]] = [:]
        for reporter in reporters {
            for (name, state) in reporter.report.everywhere ?? [:] {
                ages[name, default: []].append(state.ageSeconds.map { PeerStatus.bounded($0) })
            }
        }
        return ages
    }

    /// Returns the first of the names that have this metric and the `others`, in the order in which reports are truncated.
    func names(with metric: FeatureMetric, and others: [String] = []) -> [String] {
        let reported = reporters.flatMap { $0.report[metric].keys }
        let names = Set(reported + others).sorted()
        return Array(names.prefix(FeatureReport.namesMax))
    }

    /// Returns nil if no process reports the metric for this name.
    func sum(_ metric: FeatureMetric, of name: String) -> Int? {
        let values = values(metric, of: name)
        return values.isEmpty ? nil : values.reduce(0, +)
    }

    func maximum(_ metric: FeatureMetric, of name: String) -> Int {
        values(metric, of: name).max() ?? 0
    }

    /// Returns a feed's gauge as its holder reports it. Former holders count only while the feed has no holder.
    func feedGauge(_ metric: FeatureMetric, of name: String) -> Int {
        let current = holders(.feedRunning, of: name)
        let sources = current.isEmpty ? reporters : current
        let values = sources.compactMap { $0.report[metric][name] }
        return Int(clamping: values.max() ?? 0)
    }

    /// Returns the processes that run a singleton or a feed. There can be several, because the reports are not taken at the same instant.
    func holders(_ metric: FeatureMetric, of name: String) -> [Reporter] {
        reporters.filter { $0.report[metric][name, default: 0] > 0 }
    }

    private func values(_ metric: FeatureMetric, of name: String) -> [Int] {
        reporters.compactMap { $0.report[metric][name] }.map { Int(clamping: $0) }
    }
}
