import ArgumentParser
import Foundation
import Synchronization

/// Runs the same Hummingbird application on PeerCache and on its alternatives.
struct ServiceCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "service",
        abstract: "Measures a Hummingbird shop with several instances, on PeerCache and on Redis with and without a local cache.",
        discussion: """
            Of all requests, 60 % show a product, 20 % list ten products, 15 % read a cart, 4 % write a cart, and 1 % change a product and \
            invalidate it. Products take 1.2 kB as JSON, and their popularity follows a Zipf distribution with exponent 0.9. A database \
            query is simulated by a pause of 2 ms.

            With `peercache`, products have the default options, and carts have three copies and no near cache. Each instance has \
            256 MiB, and the traffic between instances is encrypted. With `redis`, there is one server without a replica, persistence or \
            encryption. Each instance has one pipelined connection, reads lists with MGET and loads misses concurrently. `redis-local` \
            adds a local cache of decoded products, which is as large as the near cache, coalesces misses and is invalidated by pub/sub. \
            `dictionary` is the floor. Its instances share nothing and serve stale products, and it runs only the `full` phase.

            Each round starts new processes, reads every product on every instance (with --large, on one of them), and warms up with the \
            requests of the `read` phase. In `full`, every user sends its next request as soon as it has a response. In `paced`, the \
            users send --rate requests per second. In `read`, a request reads 100 products one by one, so that its CPU time is almost \
            entirely the cache's. `deploy` is like `full`, while all instances are replaced one at a time.

            CPU time and resident memory are sums over all instances and the Redis server. They exclude the load generator, which shares \
            their cores. A read of a product is stale if it misses a change whose invalidation had returned before the read began. \
            Queries and stale reads are relative to the number of requests.
            """
    )

    private enum Phase: String, CaseIterable {
        case full
        case paced
        case read
        case deploy
    }

    private struct Figure {
        let metric: String
        let value: Double
        let unit: String
    }

    /// The size of the data with `--large`, as a multiple of the near cache.
    private static let largeDataRatio = 5.0
    private static let popularitySkew = 0.9
    private static let memoryMegabytesMin = 16

    @Flag(help: "Print each result as one line of JSON.") var json = false
    @Option(help: "Rounds per system. Results are medians.") var rounds = 3
    @Option(help: "Keep all systems running, and alternate between them this many times per round. Needs --phases full.") var turns: Int?
    @Option(help: "Systems, separated by commas.") var systems = "peercache,redis-local,redis,dictionary"
    @Option(help: "Phases, separated by commas.") var phases = "full,paced,read,deploy"
    @Flag(help: "Reduce the memory, so that the products are five times as large as the near cache and the local cache.") var large = false
    @Option(help: "Seconds for the warm-up. The default is --seconds.") var warmup: Double?
    @Option(help: "Seconds for the `full` phase. `paced` and `read` take half as long.") var seconds = 8.0
    @Option(help: "Seconds for which a replaced instance keeps running during the deploy.") var pause = 2.0
    @Option(help: "Number of instances of the shop.") var instances = 4
    @Option(help: "Number of concurrent users.") var users = 32
    @Option(help: "Number of products.") var products = 20_000
    @Option(help: "Requests per second in the paced phase.") var rate = 1_000.0

    func validate() throws {
        let rules: KeyValuePairs = [
            "--rounds must be at least 1": rounds >= 1,
            "--turns must be at least 1": (turns ?? 1) >= 1,
            "--turns needs --phases full": turns == nil || phases == Phase.full.rawValue,
            "--seconds must be positive": seconds > 0,
            "--seconds, --warmup and --pause must be finite": [seconds, warmup ?? 0, pause].allSatisfy(\.isFinite),
            "--instances must be at least 1": instances >= 1,
            "--users must be at least --instances": users >= instances,
            "--products must be at least 1": products >= 1,
            "--rate must be at least 1": rate >= 1,
            "--warmup must not be negative": (warmup ?? 0) >= 0,
            "--pause must not be negative": pause >= 0,
        ]
        for (rule, isMet) in rules where !isMet {
            throw ValidationError(rule)
        }
        guard try memoryMegabytes() >= Self.memoryMegabytesMin else {
            throw ValidationError("--large would leave a peer less than \(Self.memoryMegabytesMin) MiB; use more --products")
        }
        let hasFullPhase = try chosenPhases().contains(.full)
        if try chosenSystems() == [.dictionary], !hasFullPhase {
            throw ValidationError("`dictionary` runs only the `full` phase; add it to --phases")
        }
    }

    private var name: String { large ? "service.large" : "service" }

    private func chosenSystems() throws -> [ShopSystem] {
        try choices(systems, "--systems")
    }

    private func chosenPhases() throws -> [Phase] {
        try choices(phases, "--phases")
    }

    private func memoryMegabytes() throws -> Int {
        guard large else { return ShopSettings.memoryMegabytes }
        let nearProducts = Double(products) / Self.largeDataRatio
        return Int(try (nearProducts / ShopSettings.nearProductsPerMegabyte()).rounded())
    }

    func run() throws {
        signal(SIGPIPE, SIG_IGN)  // A request to an instance that has exited must count as a failure.
        Machine.write(peers: BaselineProgram.versions.filter { $0.key == "redis" }, asJSON: json)
        var measurements = Measurements()
        for round in 1...rounds {
            if let turns {
                Report.progress("\(name): round \(round) of \(rounds)")
                try alternate(turns: turns, into: &measurements)
                continue
            }
            var figures: [ShopSystem: [Figure]] = [:]
            for system in try chosenSystems() {
                Report.progress("\(name), \(system.rawValue): round \(round) of \(rounds)")
                figures[system] = try measure(system, peakInto: &measurements)
            }
            compare(figures, into: &measurements)
        }
        Report.write(measurements, asJSON: json)
    }

    /// Pairs PeerCache's figures with those of each other system. If PeerCache did not run, the others are reported on their own.
    private func compare(_ figures: [ShopSystem: [Figure]], into measurements: inout Measurements) {
        let others = ShopSystem.allCases.filter { $0 != .peercache }.flatMap { system in
            figures[system, default: []].map { (system: system, figure: $0) }
        }
        guard let ownFigures = figures[.peercache] else {
            for (system, figure) in others {
                measurements.add("\(name).\(figure.metric).\(system.rawValue)", figure.value, figure.unit)
            }
            return
        }
        for own in ownFigures {
            let matches = others.filter { $0.figure.metric == own.metric }
            if matches.isEmpty {
                measurements.add("\(name).\(own.metric)", own.value, own.unit)
            }
            for (system, figure) in matches {
                measurements.add("\(name).\(own.metric)", own.value, own.unit, peer: (system.title, figure.value))
            }
        }
    }

    /// Runs one round of a system. PeerCache's peak memory is added directly, because it is compared with a limit and not with a system.
    private func measure(_ system: ShopSystem, peakInto measurements: inout Measurements) throws -> [Figure] {
        let phases = try chosenPhases().filter { system != .dictionary || $0 == .full }
        guard !phases.isEmpty else { return [] }

        let memory = try memoryMegabytes()
        let deployment = try ShopDeployment(system, instances: instances, products: products, memoryMegabytes: memory)
        defer { deployment.stop() }
        let load = ShopLoad(ports: deployment.ports, users: users)
        let zipf = Zipf(count: products, skew: Self.popularitySkew)
        try warmUp(deployment, load, zipf)

        let figures = try phases.flatMap { try measure($0, of: deployment, load, zipf) }
        if system == .peercache, phases.contains(.deploy) {
            measurements.addPeakMemory("\(name).deploy.peak", bytes: try deployment.peakBytes(), memoryMegabytes: memory)
        }
        return figures
    }

    /// Runs one round in which the systems take turns, so that a change in the machine's speed affects all of them alike.
    private func alternate(turns: Int, into measurements: inout Measurements) throws {
        let zipf = Zipf(count: products, skew: Self.popularitySkew)
        var running: [(system: ShopSystem, deployment: ShopDeployment, load: ShopLoad)] = []
        defer {
            for shop in running {
                shop.deployment.stop()
            }
        }
        for system in try chosenSystems() {
            let deployment = try ShopDeployment(system, instances: instances, products: products, memoryMegabytes: memoryMegabytes())
            let load = ShopLoad(ports: deployment.ports, users: users)
            running.append((system, deployment, load))
            try warmUp(deployment, load, zipf)
        }
        for _ in 0..<turns {
            var figures: [ShopSystem: [Figure]] = [:]
            for (system, deployment, load) in running {
                figures[system] = try measure(.full, of: deployment, load, zipf)
            }
            compare(figures, into: &measurements)
        }
    }

    private func warmUp(_ deployment: ShopDeployment, _ load: ShopLoad, _ zipf: Zipf) throws {
        if large {
            _ = try load.run(everyProduct(), during: nil)
        } else {
            try fillEveryInstance(of: deployment)
        }
        _ = try load.run(reads(zipf)) { Thread.sleep(forTimeInterval: warmup ?? seconds) }
    }

    private func measure(_ phase: Phase, of deployment: ShopDeployment, _ load: ShopLoad, _ zipf: Zipf) throws -> [Figure] {
        let before = try settledUsage(of: deployment)
        let (result, failures) =
            switch phase {
            case .full:
                try load.run(mix(zipf)) { Thread.sleep(forTimeInterval: seconds) }
            case .paced:
                try load.run(mix(zipf), rate: rate) { Thread.sleep(forTimeInterval: seconds / 2) }
            case .read:
                try load.run(reads(zipf)) { Thread.sleep(forTimeInterval: seconds / 2) }
            case .deploy:
                try load.run(mix(zipf)) { try deployment.replaceAll(pause: pause) }
            }
        guard result.operations > 0 else { throw ValidationError("no request succeeded in the phase `\(phase)`") }
        let after = try settledUsage(of: deployment)

        let count = Double(result.operations)
        let cpu = Double(after.cpuNanoseconds - before.cpuNanoseconds) / 1000 / count
        let failed = Figure(metric: "\(phase).failed", value: Double(failures), unit: "requests")
        if phase == .read {
            return [Figure(metric: "read.cpu", value: cpu / Self.readsPerRequest, unit: "µs"), failed]
        }
        return [
            Figure(metric: "\(phase).duration", value: count / result.throughput, unit: "s"),
            Figure(metric: "\(phase).throughput", value: result.throughput, unit: "1/s"),
            Figure(metric: "\(phase).p50", value: result.p50 / 1000, unit: "ms"),
            Figure(metric: "\(phase).p99", value: result.p99 / 1000, unit: "ms"),
            Figure(metric: "\(phase).cpu", value: cpu, unit: "µs"),
            Figure(metric: "\(phase).memory", value: Double(deployment.residentBytes) / Double(1 << 20), unit: "MiB"),
            Figure(metric: "\(phase).queries", value: Double(after.queries - before.queries) * 1000 / count, unit: "per 1000"),
            Figure(metric: "\(phase).stale", value: Double(after.staleReads - before.staleReads) * 1e6 / count, unit: "per million"),
            failed,
        ]
    }

    /// Waits for the instances' next report, so that the usage includes all requests.
    private func settledUsage(of deployment: ShopDeployment) throws -> ShopDeployment.Usage {
        Thread.sleep(forTimeInterval: 0.15)
        return try deployment.usage
    }

    private func mix(_ zipf: Zipf) -> ShopLoad.Requests {
        { [products] random in
            switch Int.random(in: 0..<100, using: &random) {
            case 0..<60:
                "GET /products/\(zipf.rank(using: &random))"
            case 60..<80:
                "GET /lists/" + (0..<10).map { _ in "\(zipf.rank(using: &random))" }.joined(separator: ",")
            case 80..<95:
                "GET /carts/\(Int.random(in: 0..<ShopSettings.cartCount, using: &random))"
            case 95..<99:
                "PUT /carts/\(Int.random(in: 0..<ShopSettings.cartCount, using: &random))"
            default:
                "PUT /products/\(Int.random(in: 0..<products, using: &random))"
            }
        }
    }

    /// The average number of reads per request in ``reads(_:)``, where 26 of 36 requests read 100 products.
    private static let readsPerRequest = 100.0 * 26 / 36

    /// Returns requests that change one product for every 260 that they read, like ``mix(_:)``. The result includes those changes.
    private func reads(_ zipf: Zipf) -> ShopLoad.Requests {
        { [products] random in
            if Int.random(in: 0..<36, using: &random) >= 26 {
                return "PUT /products/\(Int.random(in: 0..<products, using: &random))"
            }
            return "GET /totals/" + (0..<100).map { _ in "\(zipf.rank(using: &random))" }.joined(separator: ",")
        }
    }

    /// Has each instance read every product. After a timed warm-up alone, a system's hit ratio would depend on its speed and the machine's.
    private func fillEveryInstance(of deployment: ShopDeployment) throws {
        let listLength = 10
        for port in deployment.ports.all.withLock({ $0 }) {
            let ports = ShopDeployment.Ports()
            ports.all.withLock { $0 = [port] }
            let lists = everyProduct(route: "lists", perRequest: listLength)
            _ = try ShopLoad(ports: ports, users: users).run(lists, during: nil)
        }
    }

    private func everyProduct(route: String = "products", perRequest count: Int = 1) -> ShopLoad.Requests {
        final class Counter: Sendable {
            let next = Atomic(0)
        }
        let counter = Counter()
        return { [products] _ in
            let first = counter.next.add(count, ordering: .relaxed).oldValue
            guard first < products else { return nil }
            let ids = first..<min(first + count, products)
            return "GET /\(route)/" + ids.map { "\($0)" }.joined(separator: ",")
        }
    }
}
