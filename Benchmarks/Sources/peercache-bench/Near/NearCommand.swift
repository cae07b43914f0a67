import ArgumentParser
import PeerCache

/// Measures near-cache hits through `Cache.peek`, compared with groupcache and Caffeine.
struct NearCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "near",
        abstract: "Measures near-cache hits with peek, compared with groupcache and Caffeine.",
        discussion: """
            Reports nanoseconds per peek and thread on a running peer, through the public API. Keys are 17-byte strings with a Zipf \
            distribution. Each thread has its own strings and its own core. Values are 100 bytes: either a struct of numbers without \
            references (plain) or a class instance with the same contents (object).

            Caffeine returns a reference. groupcache stores bytes, so a view of them needs no copy. Its ProtoSink returns a decoded \
            value, as PeerCache and Caffeine do. That case uses the simplest possible 100-byte message.
            """
    )

    @OptionGroup var options: ComparisonOptions
    @Option(help: "Kinds of value, separated by commas: plain, object.") var values = "plain,object"

    func validate() throws {
        _ = try chosenValues
    }

    private enum Kind: String {
        case plain
        case object
    }

    private var chosenValues: [Kind] {
        get throws {
            try values.split(separator: ",").map {
                guard let kind = Kind(rawValue: String($0)) else {
                    throw ValidationError("--values: \"\($0)\" is not a valid value")
                }
                return kind
            }
        }
    }

    func run() async throws {
        options.printMachine()
        var comparison = Comparison(options)
        for keyCount in try options.keyCounts {
            let workload = try options.workload(keyCount: keyCount)
            var runs: [any NearRun] = []
            for kind in try chosenValues {
                switch kind {
                case .plain:
                    runs.append(try await PlainRun(NearPeer(workload, PlainValue.codec) { PlainValue($0) }))
                case .object:
                    runs.append(try await ObjectRun(NearPeer(workload, ObjectValue.codec) { ObjectValue(PlainValue($0)) }))
                }
            }
            let programs = try options.start([.groupcache, .caffeine], workload, capacity: keyCount + keyCount / 20)
            do {
                try await runRounds(keyCount, runs, programs, &comparison)
            } catch {
                for run in runs {
                    await run.stop()
                }
                throw error
            }
            for run in runs {
                await run.stop()
            }
            for program in programs {
                program.stop()
            }
        }
        comparison.report(asJSON: options.json)
    }

    private func runRounds(
        _ keyCount: Int,
        _ runs: [any NearRun],
        _ programs: [BaselineProgram],
        _ comparison: inout Comparison
    )
        async throws
    {
        let others = programs.flatMap { program in
            program.system == .groupcache ? [(program, "view"), (program, "typed")] : [(program, "get")]
        }
        for round in 1...options.rounds {
            Report.progress("near, \(keyCount) keys: round \(round) of \(options.rounds)")
            for run in runs {
                let name = "near.peek.\(run.name).\(keyCount)"
                var means: [Int: Double] = [:]
                for threads in try options.threadCounts {
                    means[threads] = try await comparison.runRound(name, threads: threads, seconds: options.seconds, others: others) {
                        threads in
                        await PinnedThreads.run(threads, seconds: options.seconds) { run.peek(work: $0) }
                    }
                }
                comparison.addScaling(name, means)
            }
        }
        for run in runs {
            try run.check()
        }
    }
}
