internal import PeerCacheSimulation

/// Measures failure detection in the simulator and compares each result with its target. The `gossip` command runs it.
public enum GossipBenchmark {
    /// An independent unit of work that can run in parallel with the others.
    typealias Job = @Sendable () -> [GossipMeasurement]

    /// Runs the selected tables as parallel jobs and reports the results in order. A job's results are reported when that job and all jobs
    /// before it have finished. The same options always give the same results, unless a result measures wall-clock time.
    /// - Parameter threads: The number of jobs that run concurrently.
    public static func run(_ options: GossipOptions, threads: Int = 1, _ report: (GossipMeasurement) -> Void) async {
        var cells: [Job] = []
        for table in options.tables {
            switch table {
            case .silent:
                cells += SilentFailures(options: options).jobs()
            case .crash:
                cells += CrashScenarios(options: options).jobs()
            case .other:
                cells += OtherScenarios(options: options).jobs()
            case .random:
                cells += randomJobs(options)
            }
        }
        await withTaskGroup(of: (Int, [GossipMeasurement]).self) { group in
            var done: [Int: [GossipMeasurement]] = [:]
            var started = 0
            var reported = 0
            let start = { (group: inout TaskGroup<(Int, [GossipMeasurement])>) in
                guard started < cells.count else { return }
                let number = started
                let cell = cells[number]
                started += 1
                group.addTask { (number, cell()) }
            }
            for _ in 0..<max(1, threads) {
                start(&group)
            }
            while let (number, measurements) = await group.next() {
                done[number] = measurements
                start(&group)
                while let next = done.removeValue(forKey: reported) {
                    for measurement in next {
                        report(measurement)
                    }
                    reported += 1
                }
            }
        }
    }

    /// Splits the random scenarios into jobs of fifty scenarios each.
    private static func randomJobs(_ options: GossipOptions) -> [Job] {
        let first = options.seed
        let last = first + UInt64(max(1, options.scenarios)) - 1
        return stride(from: first, through: last, by: 50).map { begin in
            {
                let end = min(begin + 49, last)
                let failed = (begin...end).filter { !SimulatedCluster(.random(seed: $0), seed: $0).run().isEmpty }
                let basis = failed.isEmpty ? "seeds \(begin)…\(end)" : "PEERCACHE_SEED=\(failed)"
                return [GossipMeasurement("random.\(begin).failed", Double(failed.count), "runs", bar: 0, basis: basis)]
            }
        }
    }
}
