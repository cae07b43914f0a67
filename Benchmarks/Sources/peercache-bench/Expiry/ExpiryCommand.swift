import ArgumentParser
import Foundation
import PeerCacheBenchSupport

/// Measures read latency while a large number of entries expire within one second.
struct ExpiryCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "expiry",
        abstract: "Measures read latency while a million entries expire within one second.",
        discussion: """
            Times individual reads that copy a value, from the first expiry until four seconds later. Each sample includes one clock \
            read. The baseline is the same threads just before the first expiry. Maintenance runs on its own thread, so there are more \
            threads than cores. Like a running peer, it removes up to --drops-max entries ten times a second.

            memory: seconds from the last expiry until all entries are removed. 24 means that this never happened.
            """
    )

    @Flag(help: "Print each result as one line of JSON.") var json = false
    @Option(help: "Number of rounds. Results are medians.") var rounds = 5
    @Option(help: "Entries.") var entries = 1_000_000
    @Option(help: "Value size in bytes. Keys are 17 bytes.") var valueBytes = 100
    @Option(help: "Number of reader threads.") var threads = 2
    @Option(help: "Maximum entries removed per maintenance pass. A running peer uses 100,000.") var dropsMax = 100_000
    @Option(help: "Seconds allowed for filling the store.") var fillSeconds = 8
    @Option(help: "Eviction policies, separated by commas.") var policies = StoreSubject.Policy.lru.rawValue

    func validate() throws {
        guard rounds >= 1, entries >= 1, valueBytes >= 1, threads >= 1, dropsMax >= 1, fillSeconds >= 1 else {
            throw ValidationError("all numbers must be positive")
        }
        _ = try StoreSubject.Policy.list(policies)
    }

    func run() async throws {
        Machine.write(asJSON: json)
        var measurements = Measurements()
        var interference = InterferenceMonitor()
        let length = min(1 << 22, (entries * 4).nextPowerOfTwo)
        let workload = try Workload(keyCount: entries, threads: threads, skew: 0.99, length: max(length, 1 << 16), seed: 1)
        let keys = workload.threads.map { _ in KeyBytes(count: entries) }
        for round in 1...rounds {
            for policy in try StoreSubject.Policy.list(policies) {
                Report.progress("expiry, \(policy.rawValue): round \(round) of \(rounds)")
                // A round takes too long to repeat, so keep its result even if other processes interfered. The report shows the
                // interference.
                let result = try await interference.measure(attempts: 1) { try await self.round(policy, workload, keys) }
                let name = "expiry.\(policy.rawValue)"
                for (percentile, label) in [(50.0, "p50"), (99.0, "p99"), (99.9, "p99.9"), (99.99, "p99.99"), (100.0, "max")] {
                    let before = result.before.microseconds(percentile)
                    let due = result.due.microseconds(percentile)
                    measurements.add("\(name).copy.\(label)", due, "µs", peer: ("before", before))
                }
                measurements.add("\(name).memory", result.seconds, "s")
            }
        }
        interference.report(into: &measurements)
        Report.write(measurements, asJSON: json)
    }

    private struct RoundResult {
        var before: LatencyRecorder
        var due: LatencyRecorder
        /// The time from the last expiry until all entries had been removed.
        var seconds: Double
    }

    private func round(_ policy: StoreSubject.Policy, _ workload: Workload, _ keys: [KeyBytes]) async throws -> RoundResult {
        let store = try StoreSubject(limit: max(64 << 20, entries * (Workload.keyBytes + valueBytes + 400)), policy: policy)
        let firstDue = Clock.milliseconds + UInt64(fillSeconds + 3) * 1000
        let value = Workload.value(bytes: valueBytes)
        for (number, key) in keys[0].all.enumerated() {
            let now = Clock.milliseconds
            let due = firstDue + UInt64(number % 1000)
            guard due > now else {
                throw ValidationError("filling took too long; increase --fill-seconds")
            }
            _ = value.withUnsafeBytes { store.set(key, $0, ttl: .milliseconds(due - now), milliseconds: now) }
        }
        guard store.usage.entries == entries, Clock.milliseconds + 2500 < firstDue else {
            throw ValidationError("filling took too long; increase --fill-seconds")
        }

        let isOver = StopFlag()
        let maintenance = MaintenanceThread(store, dropsMax: dropsMax, isOver: isOver)
        defer { isOver.set() }
        try await Task.sleep(for: .milliseconds(firstDue - Clock.milliseconds - 2000))
        let before = await read(store, workload, keys, seconds: 1.8)
        let now = Clock.milliseconds
        if now < firstDue {
            try await Task.sleep(for: .milliseconds(firstDue - now))
        }
        let due = await read(store, workload, keys, seconds: 4)
        for _ in 0..<2000 where maintenance.emptyAt == nil {
            try await Task.sleep(for: .milliseconds(10))
        }
        let seconds = maintenance.emptyAt.map { (Double($0) - Double(firstDue + 1000)) / 1000 }
        return RoundResult(before: before, due: due, seconds: seconds ?? 24)
    }

    private func read(_ store: StoreSubject, _ workload: Workload, _ keys: [KeyBytes], seconds: Double) async -> LatencyRecorder {
        let recorders = (0..<threads).map { _ in LatencyRecorder() }
        _ = await PinnedThreads.run(threads, seconds: seconds) { thread in
            workload.threads[thread].next { numbers in
                withUnsafeTemporaryAllocation(byteCount: 1 << 16, alignment: 8) { buffer in
                    var before = Clock.nanoseconds
                    for number in numbers {
                        _ = store.copy(keys[thread].all[Int(number)], into: buffer, milliseconds: Clock.cachedMilliseconds(before))
                        let now = Clock.nanoseconds
                        recorders[thread].record(now - before)
                        before = now
                    }
                }
                return (numbers.count, 0)
            }
        }
        for recorder in recorders.dropFirst() {
            recorders[0].add(recorder)
        }
        return recorders[0]
    }
}
