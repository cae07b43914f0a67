import ArgumentParser
import Foundation
import Synchronization

/// The running instances of the benchmark's shop, and their Redis server if they use one.
final class ShopDeployment {
    /// The resources that the deployment has used so far, including the instances that have stopped.
    struct Usage {
        var queries = 0
        var cpuNanoseconds: UInt64 = 0
    }

    /// The HTTP port of each instance. The load generator reads it before every request, as a load balancer would.
    final class Ports: Sendable {
        let all = Mutex<[Int]>([])
    }

    private final class Report: Sendable {
        let latest = Mutex((isReady: false, usage: Usage()))
    }

    private struct Instance {
        let process: ChildProcess
        let port: Int
        let address: String
        let report: Report
    }

    let ports = Ports()
    private let redis: ServerProcess?
    private var instances: [Instance] = []
    private var reports: [Report] = []

    init(instances count: Int, usesRedis: Bool) throws {
        redis = usesRedis ? try ServerProcess.redis() : nil
        for _ in 0..<count {
            instances.append(try startInstance())
        }
        ports.all.withLock { [instances] in $0 = instances.map(\.port) }
    }

    func stop() {
        for instance in instances {
            instance.process.kill()
        }
        redis?.stop()
    }

    var usage: Usage {
        get throws {
            var total = Usage(cpuNanoseconds: try Clock.processNanoseconds(of: redis.map { [$0.processIdentifier] } ?? []))
            for usage in reports.map({ $0.latest.withLock { $0.usage } }) {
                total.queries += usage.queries
                total.cpuNanoseconds += usage.cpuNanoseconds
            }
            return total
        }
    }

    /// Replaces one instance at a time. A new instance takes over the requests when it is ready, and the old one then gets SIGTERM.
    func replaceAll(pause: Double) throws {
        for index in instances.indices {
            let old = instances[index]
            let new = try startInstance()
            instances[index] = new
            ports.all.withLock { [port = new.port] in $0[index] = port }
            Thread.sleep(forTimeInterval: pause)
            kill(old.process.processIdentifier, SIGTERM)
            old.process.waitForExit()
        }
    }

    /// Starts an instance and waits until it is ready.
    private func startInstance() throws -> Instance {
        let options = redis.map { ["--redis", "\($0.port)"] } ?? instances.flatMap { ["--seed", $0.address] }
        let process = try ChildProcess.spawnSelf(["shop-instance"] + options)
        let report = Report()
        let line = try process.readLine()
        let words = line.split(separator: " ")
        guard words.count == 3, let port = Int(words[1]) else {
            throw ValidationError("an instance of the shop failed to start: \(line)")
        }
        reports.append(report)
        process.forEachLine { line in
            let words = line.split(separator: " ")
            guard words.count == 4, words[0] == "state", let queries = Int(words[2]), let cpu = UInt64(words[3]) else { return }
            report.latest.withLock { $0 = (words[1] == "true", Usage(queries: queries, cpuNanoseconds: cpu)) }
        }
        let deadline = Clock.nanoseconds + 60_000_000_000
        while !report.latest.withLock({ $0.isReady }) {
            guard Clock.nanoseconds < deadline else {
                throw ValidationError("an instance of the shop was not ready within 60 s")
            }
            Thread.sleep(forTimeInterval: 0.02)
        }
        return Instance(process: process, port: port, address: String(words[2]), report: report)
    }
}
