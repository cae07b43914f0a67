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
    private let activeShops = Mutex(0)

    /// One in this many requests reads several products at once.
    private static let batchInterval = 20
    private static let batchSize = 10

    init(zipf: Zipf, seed: UInt64, requestsPerSecond: Int, callersPerShop: Int) {
        self.zipf = zipf
        self.seed = seed
        self.requestsPerSecond = requestsPerSecond
        self.callersPerShop = callersPerShop
    }

    /// Waits until the shop is ready, then sends it traffic. Stops if the shop no longer takes traffic or the task is cancelled.
    @concurrent func drive(_ shop: ShopProcess) async {
        guard let port = try? await shop.httpPort() else { return }
        let client = ShopClient(shop)
        while await !client.isReady() {
            guard shop.takesTraffic, (try? await Task.sleep(for: .milliseconds(20))) != nil else { return }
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
    private var pause: Duration {
        let callers = callersPerShop * max(1, activeShops.withLock { $0 })
        return .seconds(1) * callers / requestsPerSecond
    }

    private func call(_ shop: ShopProcess, port: Int, caller: Int) async {
        var generator = SeededGenerator(seed: seed &+ UInt64(port) &* 1_000 &+ UInt64(caller))
        var connection: HTTPConnection?
        defer { connection?.close() }
        // Stagger the callers' first requests over one interval.
        var due = ContinuousClock.now + pause * Double.random(in: 0..<1, using: &generator)
        var count = 0
        while shop.takesTraffic && !Task.isCancelled {
            do {
                try await Task.sleep(until: due)
                due = max(due + pause, ContinuousClock.now - .seconds(1))
                guard shop.takesTraffic else { return }
                let open: HTTPConnection
                if let connection, connection.isOpen {
                    open = connection
                } else {
                    do {
                        open = try await HTTPConnection.open(port: port)
                    } catch  where shop.isStopping {
                        // Do not count a failure, because no request was sent. A real load balancer would simply conclude from the refused
                        // connection that the instance is gone.
                        return
                    }
                    connection = open
                }
                count += 1
                let ids = (0..<(count % Self.batchInterval == 0 ? Self.batchSize : 1)).map { _ in zipf.next(using: &generator) }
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
                try? await Task.sleep(for: .milliseconds(20))
            }
        }
    }

    /// Sends one read request. It succeeds only if the response contains the first of the requested products.
    private func request(_ ids: [Int], on connection: HTTPConnection, recorder: Recorder) async throws {
        let path =
            ids.count == 1 ? "/products/\(ids[0])" : "/products?ids=" + ids.map { String($0) }.joined(separator: ",")
        let start = ContinuousClock.now
        let response = try await connection.send(.GET, path)
        guard response.status == 200, containsProduct(ids[0], response) else {
            throw UnexpectedResponse(request: "GET \(path)", status: response.status, text: String(buffer: response.body))
        }
        recorder.success(after: ContinuousClock.now - start)
    }

    private func containsProduct(_ id: Int, _ response: HTTPResponse) -> Bool {
        let bytes = response.body.readableBytesView
        return bytes.contains(Array("\"id\":\(id),".utf8)) || bytes.contains(Array("\"id\":\(id)}".utf8))
    }
}
