/// The parts of a round of ``ServiceCommand``.
enum ShopPhase: String, CaseIterable {
    case full
    case paced
    case read
    case deploy
}

/// Adds up the turns that one system has had in a phase.
struct ShopTally {
    struct Figure {
        let metric: String
        let value: Double
        let unit: String
    }

    private(set) var requests = 0
    private var failures = 0
    private var seconds = 0.0
    private var usage = ShopDeployment.Usage()
    private var residentBytes = 0
    /// Each turn's latencies, in microseconds.
    private var medianLatencies: [Double] = []
    private var p99Latencies: [Double] = []

    var staleReads: Int { usage.staleReads }

    /// - Parameter before: The deployment's usage when the turn began.
    mutating func add(_ result: LoadResult, failures: Int, of deployment: ShopDeployment, since before: ShopDeployment.Usage) throws {
        let after = try deployment.settledUsage()
        usage.cpuNanoseconds += after.cpuNanoseconds - before.cpuNanoseconds
        usage.queries += after.queries - before.queries
        usage.staleReads += after.staleReads - before.staleReads
        residentBytes = deployment.residentBytes

        requests += result.operations
        self.failures += failures
        seconds += Double(result.operations) / result.throughput
        medianLatencies.append(result.p50)
        p99Latencies.append(result.p99)
    }

    func figures(of phase: ShopPhase) -> [Figure] {
        let count = Double(requests)
        let cpu = Double(usage.cpuNanoseconds) / 1000 / count
        let failed = Figure(metric: "\(phase).failed", value: Double(failures), unit: "requests")
        if phase == .read {
            return [Figure(metric: "read.cpu", value: cpu / ShopTraffic.readsPerRequest, unit: "µs"), failed]
        }
        return [
            Figure(metric: "\(phase).duration", value: seconds, unit: "s"),
            Figure(metric: "\(phase).throughput", value: count / seconds, unit: "1/s"),
            Figure(metric: "\(phase).p50", value: medianLatencies.median / 1000, unit: "ms"),
            Figure(metric: "\(phase).p99", value: p99Latencies.median / 1000, unit: "ms"),
            Figure(metric: "\(phase).cpu", value: cpu, unit: "µs"),
            Figure(metric: "\(phase).memory", value: Double(residentBytes) / Double(1 << 20), unit: "MiB"),
            Figure(metric: "\(phase).queries", value: Double(usage.queries) * 1000 / count, unit: "per 1000"),
            failed,
        ]
    }
}

extension [ShopTally] {
    /// Adds up the stale reads of all rounds, because a single round has too few for a median.
    func staleFigures(of phase: ShopPhase) -> [ShopTally.Figure] {
        let staleReads = Double(map(\.staleReads).reduce(0, +))
        let requests = Double(map(\.requests).reduce(0, +))
        return [
            ShopTally.Figure(metric: "\(phase).staleReads", value: staleReads, unit: "reads"),
            ShopTally.Figure(metric: "\(phase).stale", value: staleReads * 1e6 / requests, unit: "per million"),
        ]
    }
}
