import ArgumentParser
import Foundation
import PeerCacheBenchSupport
import Synchronization

/// The child process of ``MemoryCommand``. It runs one experiment and prints the measurements as one line of JSON.
struct MemoryPartCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(commandName: "memory-part", shouldDisplay: false)

    @Argument var part: MemoryPart
    @Option var policy = StoreSubject.Policy.lru.rawValue
    @OptionGroup var shape: MemoryShape

    private static let sizeMax = 256 << 10

    func run() async throws {
        ChildProcess.endWithStandardInput()
        guard let policy = StoreSubject.Policy(rawValue: policy) else {
            throw ValidationError("unknown policy")
        }
        let measurements =
            switch part {
            case .overhead:
                try overhead(policy)
            case .churn:
                try churn(policy)
            case .halved:
                try await halved(policy)
            }
        print(Report.encoded(measurements))
        fflush(nil)
    }

    /// Measures the bytes that each entry needs in addition to its key and value.
    private func overhead(_ policy: StoreSubject.Policy) throws -> [MemoryMeasurement] {
        let value = Workload.value(bytes: shape.valueBytes)
        let payload = Workload.keyBytes + shape.valueBytes
        let before = ResidentMemory.exact()
        let store = try StoreSubject(limit: max(64 << 20, shape.entries * (payload + 400)), policy: policy)
        var key = KeyWriter()
        for number in 0..<shape.entries {
            _ = value.withUnsafeBytes { store.set(key.write(number), $0, milliseconds: Clock.milliseconds) }
        }
        let resident = ResidentMemory.exact() - before
        let usage = store.usage
        guard usage.entries == shape.entries else {
            throw ValidationError("the store did not retain all entries")
        }
        func perEntry(_ bytes: Int) -> Double {
            Double(bytes) / Double(shape.entries) - Double(payload)
        }
        return [
            MemoryMeasurement(name: "counted", value: perEntry(usage.counted), unit: "bytes/entry"),
            MemoryMeasurement(name: "rss", value: perEntry(resident), unit: "bytes/entry"),
        ]
    }

    /// Writes new keys with values of varying sizes. Stops when the bytes written add up to 20 times the memory limit.
    private func churn(_ policy: StoreSubject.Policy) throws -> [MemoryMeasurement] {
        let limit = shape.limitMegabytes << 20
        let total = limit * 20
        let value = Workload.value(bytes: Self.sizeMax)
        let before = ResidentMemory.exact()
        let store = try StoreSubject(limit: limit, policy: policy)
        // The value size range for each quarter of the run. Sizes are log-uniformly distributed within a range.
        let mixes = [(16, 512), (4096, 65_536), (16, Self.sizeMax), (16, 2048)]
        var random = SplitMix(state: 1)
        var key = KeyWriter()
        var maintenance = MaintenanceSchedule(shape)
        var written = 0
        var number = 0
        var nextSample = 0
        var residentMax = 0
        var chargedMin = 1.0
        var failures = 0
        let start = Clock.nanoseconds
        while written < total {
            let (smallest, largest) = mixes[min(mixes.count - 1, written / (total / mixes.count))]
            let fraction = Double(random.next() >> 11) / Double(1 << 53)
            let size = min(largest, Int(Double(smallest) * pow(Double(largest) / Double(smallest), fraction)))
            let isStored = value.withUnsafeBytes {
                store.set(key.write(number), UnsafeRawBufferPointer(rebasing: $0[..<size]), milliseconds: Clock.milliseconds)
            }
            if !isStored {
                failures += 1
            }
            number += 1
            written += size + Workload.keyBytes
            guard written >= nextSample else { continue }
            nextSample = written + (1 << 20)
            maintenance.run(store)
            residentMax = max(residentMax, ResidentMemory.quick - before)
            // Sample utilization only after the store has filled up and has been evicting for a while.
            if written > limit * 3 / 2 {
                chargedMin = min(chargedMin, Double(store.usage.charged) / Double(limit))
            }
        }
        let seconds = Double(Clock.nanoseconds - start) / 1e9
        return [
            MemoryMeasurement(name: "rssMax", value: Double(residentMax) / Double(limit), unit: "of limit"),
            MemoryMeasurement(name: "chargedMin", value: chargedMin, unit: "of limit"),
            MemoryMeasurement(name: "notKept", value: Double(failures) / Double(number) * 100, unit: "%"),
            MemoryMeasurement(name: "writing", value: Double(written) / seconds / Double(1 << 20), unit: "MiB/s"),
        ]
    }

    private static let watchSeconds = 10.0

    /// Halves the memory limit under load and measures how long the resident memory takes to shrink to its target. A result of ten seconds
    /// means that the memory never reached the target.
    private func halved(_ policy: StoreSubject.Policy) async throws -> [MemoryMeasurement] {
        let limit = shape.limitMegabytes << 20
        let value = Workload.value(bytes: shape.valueBytes)
        let before = ResidentMemory.exact()
        let store = try StoreSubject(limit: limit, policy: policy)
        let entries = limit / (Workload.keyBytes + shape.valueBytes)
        var key = KeyWriter()
        for number in 0..<entries {
            _ = value.withUnsafeBytes { store.set(key.write(number), $0, milliseconds: Clock.milliseconds) }
        }
        let full = Double(ResidentMemory.exact() - before) / Double(limit)

        let target = limit / 2 + limit / 40
        let isOver = StopFlag()
        Thread.detachNewThread { [shape] in
            var maintenance = MaintenanceSchedule(shape)
            while !isOver.isSet {
                maintenance.run(store)
                usleep(5000)
            }
        }
        store.setLimit(limit / 2)
        let monitor = ResidentMemoryMonitor()
        Thread.detachNewThread {
            let start = Clock.nanoseconds
            while !isOver.isSet {
                let seconds = Double(Clock.nanoseconds - start) / 1e9
                let resident = ResidentMemory.quick - before
                monitor.record(seconds, resident: resident, target: target)
                usleep(10_000)
            }
        }
        // Half of the operations are reads, and the other half rewrite keys.
        _ = await PinnedThreads.run(2, seconds: Self.watchSeconds) { _ in
            var random = SplitMix(state: Clock.nanoseconds)
            var key = KeyWriter()
            withUnsafeTemporaryAllocation(byteCount: 1 << 16, alignment: 8) { buffer in
                for _ in 0..<512 {
                    _ = store.copy(key.write(Int(random.next() % UInt64(entries))), into: buffer, milliseconds: Clock.milliseconds)
                    _ = value.withUnsafeBytes {
                        store.set(key.write(Int(random.next() % UInt64(entries))), $0, milliseconds: Clock.milliseconds)
                    }
                }
            }
            return (1024, 0)
        }
        isOver.set()
        let observed = monitor.result
        return [
            MemoryMeasurement(name: "rssBefore", value: full, unit: "of old limit"),
            MemoryMeasurement(name: "seconds", value: observed.reached ?? Self.watchSeconds, unit: "s"),
            MemoryMeasurement(name: "rssAfter5s", value: Double(observed.residentAfter5s) / Double(limit / 2), unit: "of new limit"),
        ]
    }
}
