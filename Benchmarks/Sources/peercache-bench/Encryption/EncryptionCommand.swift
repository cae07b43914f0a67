import ArgumentParser
import NIOCore

/// Measures the overhead of encrypting the traffic between peers.
struct EncryptionCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "encryption",
        abstract: "Measures remote gets and sets with and without a shared secret.",
        discussion: """
            Alternates between two clusters on loopback, each made up of this process and one other. The cluster with a secret encrypts \
            every frame with AES-256-GCM. The other sends plaintext.
            """
    )

    @Flag(help: "Print each result as one line of JSON.") var json = false
    @Option(help: "Rounds per cluster. Results are medians.") var rounds = 9
    @Option(help: "Seconds per measurement in each round.") var seconds = 1.0
    @Option(help: "Concurrent callers, separated by commas.") var callers = "1,50"
    @Option(help: "Value sizes in bytes, separated by commas.") var valueBytes = "100,10000"
    @Option(help: "Keys.") var keys = 10_000

    func validate() throws {
        guard rounds >= 1, seconds > 0, keys >= 1 else {
            throw ValidationError("--rounds, --seconds and --keys must be positive")
        }
        _ = try (positiveNumbers(callers, "--callers"), positiveNumbers(valueBytes, "--value-bytes"))
    }

    func run() async throws {
        Machine.write(asJSON: json)
        var measurements = Measurements()
        for bytes in try positiveNumbers(valueBytes, "--value-bytes") {
            let encrypted = try RpcCluster(loops: 1)
            let plain = try RpcCluster(loops: 1, isSecured: false)
            let outcome: Result<Void, any Error>
            do {
                outcome = .success(try await compare(encrypted, plain, bytes, into: &measurements))
            } catch {
                outcome = .failure(error)
            }
            await encrypted.stop()
            await plain.stop()
            try outcome.get()
        }
        Report.write(measurements, asJSON: json)
    }

    private func compare(_ encrypted: RpcCluster, _ plain: RpcCluster, _ bytes: Int, into measurements: inout Measurements) async throws {
        let value = ByteBuffer(bytes: Workload.value(bytes: bytes))
        var loads: [RpcLoad] = []
        for cluster in [encrypted, plain] {
            try await cluster.fill(keys: keys, value: value)
            loads.append(cluster.load(value: value, seconds: seconds))
        }
        for round in 1...rounds {
            Report.progress("encryption, \(bytes) bytes: round \(round) of \(rounds)")
            for callers in try positiveNumbers(callers, "--callers") {
                for operation in [RpcLoad.Operation.get, .set] {
                    // Alternate the order, because the second run benefits from warmer cores.
                    let order = round.isMultiple(of: 2) ? [0, 1] : [1, 0]
                    var results: [Int: LoadResult] = [:]
                    for index in order {
                        results[index] = try await loads[index].run(operation, callers: callers, round: round)
                    }
                    guard let own = results[0], let baseline = results[1] else { continue }
                    measurements.add(
                        "encryption.\(operation).\(callers).\(bytes)",
                        own,
                        against: [BaselineResult(name: "without encryption", load: baseline)]
                    )
                }
            }
        }
    }
}
