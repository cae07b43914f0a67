import ShopAPI
import Synchronization

/// Generates write load by saving products in a loop from several concurrent callers.
final class WriteLoad: Sendable {
    private let ids: [Int]
    private let state = Mutex((saved: 0, problems: [String](), isOver: false))
    private static let callers = 16
    private static let pause = Duration.milliseconds(5)

    init(_ ids: [Int]) {
        self.ids = ids
    }

    var saved: Int { state.withLock { $0.saved } }
    var problems: [String] { state.withLock { $0.problems } }

    func stop() {
        state.withLock { $0.isOver = true }
    }

    /// Saves products until `stop` is called or the task is cancelled.
    @concurrent func save(through shops: [ShopProcess]) async {
        await withDiscardingTaskGroup { group in
            for caller in 0..<Self.callers {
                group.addTask {
                    let client = ShopClient(shops[caller % shops.count])
                    var index = caller
                    while !self.state.withLock({ $0.isOver }), (try? await Task.sleep(for: Self.pause)) != nil {
                        do {
                            var product = try await client.storedProduct(self.ids[index % self.ids.count])
                            product.stock += 1
                            try await client.update(product)
                            self.state.withLock { $0.saved += 1 }
                        } catch {
                            self.state.withLock { $0.problems.append("\(error)") }
                        }
                        index += Self.callers
                    }
                }
            }
        }
    }
}
