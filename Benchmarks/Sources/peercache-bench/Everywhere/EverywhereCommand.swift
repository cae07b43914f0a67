import ArgumentParser
import Foundation
import PeerCache
import Synchronization

/// Measures how long it takes to read a field of an `Everywhere` value, and how long a reload takes to reach all instances.
struct EverywhereCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "everywhere",
        abstract: "Measures reading a value that is replicated to every instance, and how long a reload takes to reach all of them.",
        discussion: """
            field: nanoseconds to read a Bool from a struct with five strings and a dictionary. The baselines are the same struct behind \
            a Mutex, and behind an atomic pointer to an object that is never freed.

            reload: the time to reload a text or a list of records in a cluster whose processes share this machine's cores. encode and \
            decode are the codec's share of that time. The loading process encodes once, and every other process decodes once.
            """
    )

    @Flag(help: "Print each result as one line of JSON.") var json = false
    @Option(help: "Number of processes in the cluster.") var members = 10
    @Option(help: "Value sizes in bytes, separated by commas.") var sizes = "1000,1000000"
    @Option(help: "Reloads per value. Results are medians.") var rounds = 15

    private var chosenSizes: [Int] { sizes.split(separator: ",").compactMap { Int($0) } }

    func validate() throws {
        guard members >= 1, rounds >= 1, chosenSizes.allSatisfy({ 1...2_000_000 ~= $0 }), !chosenSizes.isEmpty else {
            throw ValidationError("--members and --rounds must be positive, and --sizes must be in 1...2000000")
        }
    }

    func run() async throws {
        Machine.write(peers: [:], asJSON: json)
        var measurements = Measurements()
        let member = try await EverywhereMember(seed: nil)
        for _ in 0..<rounds {
            readField(of: member, into: &measurements)
        }

        var children: [ChildProcess] = []
        defer {
            for child in children {
                child.kill()
            }
        }
        for _ in 1..<members {
            children.append(try .spawnSelf(["everywhere-member", "--seed", member.peer.address ?? ""]))
        }
        for child in children {
            _ = try child.readLine()
        }
        while member.peer.snapshot().memberCount < members {
            try await Task.sleep(for: .milliseconds(10))
        }
        for size in chosenSizes {
            try await reload("text", member.text, Text(size), size, into: &measurements)
            try await reload("records", member.records, Records(size), size, into: &measurements)
        }
        Report.write(measurements, asJSON: json)
    }

    private func reload<Value: Codable & Sendable>(
        _ name: String,
        _ source: EverywhereMember.Source<Value>,
        _ value: Value,
        _ size: Int,
        into measurements: inout Measurements
    ) async throws {
        let metric = "everywhere.\(name).\(size)"
        let codec = ValueCodec<Value>.json
        let clock = ContinuousClock()
        source.next.value.withLock { $0 = value }
        for _ in 0..<rounds {
            measurements.add("\(metric).reload", try await clock.measure { try await source.value.reload() } / .milliseconds(1), "ms")
            let bytes = try codec.encode(value)
            measurements.add("\(metric).encode", try clock.measure { _ = try codec.encode(value) } / .milliseconds(1), "ms")
            measurements.add("\(metric).decode", try clock.measure { _ = try codec.decode(bytes) } / .milliseconds(1), "ms")
        }
    }

    private final class SettingsBox: Sendable {
        let value = Settings()
    }

    private func readField(of member: EverywhereMember, into measurements: inout Measurements) {
        let settings = member.settings
        let mutex = Mutex(SettingsBox())
        let pointer = Atomic(Unmanaged.passRetained(mutex.withLock { $0 }).toOpaque())
        let field = nanoseconds { settings.value.showsPrices }
        let locked = nanoseconds { mutex.withLock { $0.value.showsPrices } }
        let bare = nanoseconds {
            let box = Unmanaged<SettingsBox>.fromOpaque(pointer.load(ordering: .acquiring)).takeUnretainedValue()
            return box.value.showsPrices
        }
        Unmanaged<SettingsBox>.fromOpaque(pointer.load(ordering: .acquiring)).release()
        measurements.add("everywhere.field", field, "ns", peer: ("Mutex", locked))
        measurements.add("everywhere.field", field, "ns", peer: ("atomic pointer", bare))
    }

    @inline(__always)
    private func nanoseconds(_ read: () -> Bool) -> Double {
        let count = 1_000_000
        let begin = Clock.nanoseconds
        var hits = 0
        for _ in 0..<count where read() {
            hits += 1
        }
        return Double(Clock.nanoseconds - begin) / Double(hits)
    }
}
