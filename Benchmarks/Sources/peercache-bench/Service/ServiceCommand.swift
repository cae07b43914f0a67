import ArgumentParser
import Foundation
import Synchronization

/// Runs the same Hummingbird application on PeerCache and on Redis.
struct ServiceCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "service",
        abstract: "Measures a Hummingbird shop with several instances, on PeerCache and on Redis.",
        discussion: """
            Of all requests, 60 % show a product, 20 % list ten products, 15 % read a cart, 4 % write a cart, and 1 % change a product and \
            invalidate it. Products take 1.2 kB as JSON, and their popularity follows a Zipf distribution with exponent 0.9. A database \
            query is simulated by a pause of 2 ms.

            With PeerCache, products have the default options, and carts have three copies and no near cache. Each instance has 256 MiB, \
            and the traffic between instances is encrypted. With Redis, there is one server without a replica, persistence or encryption. \
            Each instance has one pipelined connection, which uses the Redis client of PeerCache's tier.

            Each round starts new processes, loads every product once, and warms up with the requests of the `read` phase. It then measures four phases. In `full`, every user \
            sends its next request as soon as it has a response. In `paced`, the users send --rate requests per second. In `read`, a \
            request reads 100 products one by one, so that its CPU time is almost entirely the cache's. `deploy` is like `full`, while \
            all instances are replaced one at a time.

            CPU time is the sum over all instances and the Redis server. It excludes the load generator, which shares their cores.
            """
    )

    @Flag(help: "Print each result as one line of JSON.") var json = false
    @Option(help: "Rounds per system. Results are medians.") var rounds = 3
    @Option(help: "Seconds for the warm-up, and for each phase except the deploy.") var seconds = 10.0
    @Option(help: "Number of instances of the shop.") var instances = 4
    @Option(help: "Number of concurrent users.") var users = 32
    @Option(help: "Number of products.") var products = 20_000
    @Option(help: "Requests per second in the paced phase.") var rate = 1_000.0

    func validate() throws {
        guard rounds >= 1, seconds > 0, instances >= 1, users >= instances, products >= 1, rate >= 1 else {
            throw ValidationError(
                "--rounds, --seconds, --instances, --products and --rate must be positive, and --users at least --instances"
            )
        }
    }

    private typealias Figures = [(metric: String, value: Double, unit: String)]

    func run() throws {
        signal(SIGPIPE, SIG_IGN)  // A request to an instance that has exited must count as a failure.
        Machine.write(peers: BaselineProgram.versions.filter { $0.key == "redis" }, asJSON: json)
        var measurements = Measurements()
        for round in 1...rounds {
            Report.progress("service: round \(round) of \(rounds)")
            for (own, redis) in zip(try measure(usesRedis: false), try measure(usesRedis: true)) {
                measurements.add("service.\(own.metric)", own.value, own.unit, peer: ("redis", redis.value))
            }
        }
        Report.write(measurements, asJSON: json)
    }

    private func measure(usesRedis: Bool) throws -> Figures {
        let deployment = try ShopDeployment(instances: instances, usesRedis: usesRedis)
        defer { deployment.stop() }
        let load = ShopLoad(ports: deployment.ports, users: users)
        let zipf = Zipf(count: products, skew: 0.9)
        let mix = mix(zipf)
        let wait = { Thread.sleep(forTimeInterval: seconds) }
        _ = try load.run(everyProduct(), during: nil)
        _ = try load.run(reads(zipf), during: wait)

        func phase(
            _ name: String,
            _ requests: @escaping ShopLoad.Requests,
            rate: Double? = nil,
            _ body: @escaping () throws -> Void
        ) throws
            -> Figures
        {
            let before = try settledUsage(of: deployment)
            let (result, failures) = try load.run(requests, rate: rate, during: body)
            guard result.operations > 0 else {
                throw ValidationError("no request succeeded in the phase `\(name)`")
            }
            let after = try settledUsage(of: deployment)
            let count = Double(result.operations)
            return [
                ("\(name).throughput", result.throughput, "1/s"), ("\(name).p50", result.p50 / 1000, "ms"),
                ("\(name).p99", result.p99 / 1000, "ms"),
                ("\(name).cpu", Double(after.cpuNanoseconds - before.cpuNanoseconds) / 1000 / count, "µs"),
                ("\(name).queries", Double(after.queries - before.queries) * 1000 / count, "per 1000"),
                ("\(name).failed", Double(failures), "requests"),
            ]
        }
        return try phase("full", mix, wait) + phase("paced", mix, rate: rate, wait)
            + phase("read", reads(zipf), wait).filter { $0.metric == "read.cpu" }.map {
                ($0.metric, $0.value / Self.readsPerRequest, $0.unit)
            }
            + phase("deploy", mix) { try deployment.replaceAll(pause: seconds / 5) }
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
                "GET /carts/\(Int.random(in: 0..<1000, using: &random))"
            case 95..<99:
                "PUT /carts/\(Int.random(in: 0..<1000, using: &random))"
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

    private func everyProduct() -> ShopLoad.Requests {
        final class Counter: Sendable {
            let next = Atomic(0)
        }
        let counter = Counter()
        return { [products] _ in
            let id = counter.next.add(1, ordering: .relaxed).oldValue
            return id < products ? "GET /products/\(id)" : nil
        }
    }
}
