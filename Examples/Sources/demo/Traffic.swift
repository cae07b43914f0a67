import NIOCore
import NIOHTTP1
import Synchronization

/// The background load generator. It reads products from all running shops at a fixed total rate. The product IDs follow a Zipf
/// distribution.
///
/// Each caller has one connection to one shop and sends one request at a time. If a caller falls more than one second behind schedule, it
/// skips requests. A slow shop therefore receives fewer requests than planned.
final class Traffic: Sendable {
    private let zipf: Zipf
    private let seed: UInt64
    private let requestsPerSecond: Int
    private let callersPerShop: Int
    private let throttle: Throttle
    private let activeShops = Mutex(0)

    /// One in this many requests reads several products at once.
    private static let batchInterval = 20
    private static let batchSize = 10
    /// How far a caller may fall behind its schedule before it skips requests.
    private static let backlogMax = Duration.seconds(1)
    /// The pause after a failed request or readiness probe.
    private static let retryDelay = Duration.milliseconds(20)
    /// The distance between the seeds of two ports. It is the most callers that a shop can have, so that no two callers share a seed.
    private static let seedsPerPort: UInt64 = 1_000

    init(zipf: Zipf, seed: UInt64, requestsPerSecond: Int, callersPerShop: Int, throttle: Throttle) {
        self.zipf = zipf
        self.seed = seed
        self.requestsPerSecond = requestsPerSecond
        self.callersPerShop = callersPerShop
        self.throttle = throttle
    }

    /// Waits until the shop is ready, then sends it traffic. Stops if the shop no longer takes traffic or the task is cancelled.
    @concurrent func drive(_ shop: ShopProcess) async {
        guard let port = try? await shop.httpPort() else { return }
        let client = ShopClient(shop)
        while await !client.isReady() {
            guard shop.takesTraffic else { return }
            do {
                try await Task.sleep(for: max(Self.retryDelay, Build.current.pollInterval))
            } catch {
                return
            }
        }

        activeShops.withLock { $0 += 1 }
        await withDiscardingTaskGroup { group in
            for caller in 0..<callersPerShop {
                group.addTask { await self.call(shop, port: port, caller: caller) }
            }
        }
        activeShops.withLock { $0 -= 1 }
    }

    /// The interval between one caller's requests. It is adjusted so that the total rate stays constant as shops start and stop.
    private var requestInterval: Duration {
        let shopCount = max(1, activeShops.withLock { $0 })
        let callers = callersPerShop * shopCount
        return .seconds(1) * callers / throttle.reduced(requestsPerSecond)
    }

    private func call(_ shop: ShopProcess, port: Int, caller: Int) async {
        let firstSeedOfShop = seed &+ (UInt64(port) &* Self.seedsPerPort)
        var generator = SeededGenerator(seed: firstSeedOfShop &+ UInt64(caller))
        var connection: HTTPConnection?
        defer { connection?.close() }

        // Stagger the callers' first requests over one interval.
        var due = ContinuousClock.now + requestInterval * Double.random(in: 0..<1, using: &generator)
        var requestCount = 0
        while shop.takesTraffic && !Task.isCancelled {
            do {
                try await Task.sleep(until: due)
                due = max(due + requestInterval, ContinuousClock.now - Self.backlogMax)
                guard shop.takesTraffic else { return }

                guard let open = try await connect(to: shop, reusing: connection) else { return }
                connection = open
                requestCount += 1
                let idCount = requestCount.isMultiple(of: Self.batchInterval) ? Self.batchSize : 1
                let ids = (0..<idCount).map { _ in zipf.next(using: &generator) }
                try await request(ids, on: open, recorder: shop.recorder)
            } catch is CancellationError {
                return
            } catch {
                shop.recorder.failure("\(shop.name): \(error)")
                connection?.close()
                connection = nil
                if shop.isStopping {
                    return
                }
                try? await Task.sleep(for: Self.retryDelay)
            }
        }
    }

    /// Returns an open connection, or nil if the shop is stopping and no longer accepts one.
    private func connect(to shop: ShopProcess, reusing connection: HTTPConnection?) async throws -> HTTPConnection? {
        if let connection, connection.isOpen {
            return connection
        }
        do {
            return try await shop.connect()
        } catch {
            guard shop.isStopping else { throw error }
            // Do not count a failure, because no request was sent. A real load balancer would simply conclude from the refused connection
            // that the instance is gone.
            return nil
        }
    }

    /// Sends one read request. It succeeds only if the response contains the first of the requested products.
    private func request(_ ids: [Int], on connection: HTTPConnection, recorder: Recorder) async throws {
        let list = ids.map { String($0) }.joined(separator: ",")
        let path = ids.count == 1 ? "/products/\(list)" : "/products?ids=\(list)"

        let start = ContinuousClock.now
        let response = try await connection.send(.GET, path)
        guard response.status == .ok, containsProduct(ids[0], response) else {
            throw UnexpectedResponse(request: "GET \(path)", response: response)
        }
        recorder.success(after: ContinuousClock.now - start)
    }

    /// Searches the JSON for the ID instead of decoding it, so that the traffic uses little CPU.
    private func containsProduct(_ id: Int, _ response: HTTPResponse) -> Bool {
        let bytes = response.body.readableBytesView
        return bytes.contains(Array("\"id\":\(id),".utf8)) || bytes.contains(Array("\"id\":\(id)}".utf8))
    }
}
