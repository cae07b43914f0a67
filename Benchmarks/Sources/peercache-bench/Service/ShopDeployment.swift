import ArgumentParser
import Foundation
import Synchronization

/// The running instances of the benchmark's shop, and their Redis server if they use one.
final class ShopDeployment {
    /// The resources that the deployment has used so far, including the instances that have stopped.
    struct Usage {
        var queries = 0
        var staleReads = 0
        var cpuNanoseconds: UInt64 = 0
        var missingSessions = 0
        /// The requests that were checked for waits, and those of them that waited.
        var sampledRequests = 0
        var waitingRequests = 0
    }

    /// The HTTP port of each instance. The load generator reads it before every request, as a load balancer would.
    final class Ports: Sendable {
        let all = Mutex<[Int]>([])
    }

    private final class Report: Sendable {
        let latest = Mutex((isReady: false, usage: Usage()))
        /// The instance's peak resident memory, which it reports when it exits.
        let peakBytes = Atomic(0)

        /// Records a line that the instance has printed.
        func record(_ line: String) {
            let words = line.split(separator: " ")
            let numbers = words.compactMap { Int($0) }
            if words.first == "state", numbers.count == 6 {
                let usage = Usage(
                    queries: numbers[0],
                    staleReads: numbers[1],
                    cpuNanoseconds: UInt64(numbers[2]),
                    missingSessions: numbers[3],
                    sampledRequests: numbers[4],
                    waitingRequests: numbers[5]
                )
                latest.withLock { $0 = (words[1] == "true", usage) }
            } else if words.first == "peak", let bytes = numbers.first {
                peakBytes.store(bytes, ordering: .relaxed)
            }
        }
    }

    private struct Instance {
        let process: ChildProcess
        let port: Int
        let address: String
        let report: Report
        let proxy: DelayProxy?
    }

    let system: ShopSystem
    let visitors: ShopVisitors
    /// The IDs of the sessions, after ``logIn(users:)``.
    private(set) var sessionIDs: [String] = []
    let ports = Ports()
    private let databaseFile: URL
    private let arguments: [String]
    private let redis: ServerProcess?
    private let redisProxy: DelayProxy?
    private let network: DelayedNetwork?
    private var instances: [Instance] = []
    private var reports: [Report] = []

    init(
        _ system: ShopSystem,
        for visitors: ShopVisitors,
        instances count: Int,
        products: Int,
        memoryMegabytes: Int,
        network: DelayedNetwork?
    ) throws {
        self.system = system
        self.visitors = visitors
        self.network = network
        let redis = system.usesRedis ? try ServerProcess.redis() : nil
        self.redis = redis
        redisProxy = try redis.flatMap { try network?.proxy(to: $0.port) }
        databaseFile = try ShopDatabase.createFile(products: products)
        let localProducts = try ShopSettings.localProducts(memoryMegabytes: memoryMegabytes, products: products, instances: count)
        arguments = [
            "shop-instance", "--system", system.rawValue, "--database-path", databaseFile.path,
            "--memory", "\(memoryMegabytes)", "--local-products", "\(localProducts)",
        ]
        for _ in 0..<count {
            instances.append(try startInstance())
        }
        ports.all.withLock { [instances] in $0 = instances.map(\.port) }
    }

    deinit {
        try? FileManager.default.removeItem(at: databaseFile)
    }

    func stop() {
        for instance in instances {
            instance.process.kill()
            instance.proxy?.stop()
        }
        redis?.stop()
        redisProxy?.stop()
    }

    /// Creates the sessions, each for a user of its own.
    /// - Parameter users: The number of concurrent logins.
    func logIn(users: Int) throws {
        let responses = try ShopLoad(ports: ports, users: users).responses(to: ShopTraffic.logins())
        guard responses.count == ShopSettings.sessionCount else {
            throw ValidationError("only \(responses.count) of \(ShopSettings.sessionCount) logins succeeded on \(system.title)")
        }
        sessionIDs = responses
    }

    /// Requests a page with each session, and returns how many of these requests fail.
    func countLostSessions() throws -> Int {
        let pages = try ShopLoad(ports: ports, users: 1).responses(to: ShopTraffic.onePage(forEachOf: sessionIDs))
        return sessionIDs.count - pages.count
    }

    /// Waits for the instances' next report, so that the usage includes all requests.
    func settledUsage() throws -> Usage {
        Thread.sleep(forTimeInterval: 0.15)
        var total = Usage(cpuNanoseconds: try Clock.processNanoseconds(of: redis.map { [$0.processIdentifier] } ?? []))
        for usage in reports.map({ $0.latest.withLock { $0.usage } }) {
            total.queries += usage.queries
            total.staleReads += usage.staleReads
            total.cpuNanoseconds += usage.cpuNanoseconds
            total.missingSessions += usage.missingSessions
            total.sampledRequests += usage.sampledRequests
            total.waitingRequests += usage.waitingRequests
        }
        return total
    }

    /// The resident memory of the running instances and the Redis server together.
    var residentBytes: Int {
        let processes = instances.map(\.process.processIdentifier) + (redis.map { [$0.processIdentifier] } ?? [])
        return processes.reduce(0) { $0 + ResidentMemory.exact("\($1)") }
    }

    /// Returns the highest resident memory that any instance has had, including the instances that have stopped.
    func peakBytes() throws -> Int {
        let running = try instances.map { try ResidentMemory.peak(of: $0.process.processIdentifier) }
        let stopped = reports.map { $0.peakBytes.load(ordering: .relaxed) }
        return (running + stopped).max() ?? 0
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
            old.proxy?.stop()
        }
    }

    /// Starts an instance and waits until it is ready.
    private func startInstance() throws -> Instance {
        var options = redis.map { ["--redis", "\(redisProxy?.port ?? $0.port)"] } ?? instances.flatMap { ["--seed", $0.address] }
        if visitors == .loggedIn {
            options.append("--logged-in")
        }
        var proxy: DelayProxy?
        if system == .peercache, let network {
            let peerPort = try ServerProcess.freePort()
            let peerProxy = try network.proxy(to: peerPort)
            options += ["--peer-port", "\(peerPort)", "--proxy-port", "\(peerProxy.port)"]
            proxy = peerProxy
        }
        let process = try ChildProcess.spawnSelf(arguments + options)
        let report = Report()
        let line = try process.readLine()
        let words = line.split(separator: " ")
        guard words.count == 3, let port = Int(words[1]) else {
            throw ValidationError("an instance of the shop failed to start: \(line)")
        }
        reports.append(report)
        process.forEachLine { report.record($0) }
        let deadline = Clock.nanoseconds + 60_000_000_000
        while !report.latest.withLock({ $0.isReady }) {
            guard Clock.nanoseconds < deadline else {
                throw ValidationError("an instance of the shop was not ready within 60 s")
            }
            Thread.sleep(forTimeInterval: 0.02)
        }
        return Instance(process: process, port: port, address: String(words[2]), report: report, proxy: proxy)
    }
}
