import ShopAPI
import Synchronization

/// Generates write load by saving products in a loop from several concurrent callers.
final class WriteLoad: Sendable {
    private struct State {
        var saved = 0
        var problems: [String] = []
        var isStopped = false
    }

    private static let interval = Duration.milliseconds(5)

    private let ids: [Int]
    private let callers: Int
    private let state = Mutex(State())

    init(_ ids: [Int], callers: Int) {
        self.ids = ids
        self.callers = callers
    }

    var saved: Int { state.withLock { $0.saved } }
    var problems: [String] { state.withLock { $0.problems } }

    private var isStopped: Bool { state.withLock { $0.isStopped } }

    func stop() {
        state.withLock { $0.isStopped = true }
    }

    /// Waits until a save has either succeeded or failed.
    func waitForFirstSave() async throws {
        while saved == 0, problems.isEmpty {
            try await Task.sleep(for: Self.interval)
        }
    }

    /// Saves products until `stop` is called or the task is cancelled.
    @concurrent func run(through shops: [ShopProcess]) async {
        await withDiscardingTaskGroup { group in
            for caller in 0..<callers {
                let shop = shops[caller % shops.count]
                group.addTask { await self.saveRepeatedly(asCaller: caller, through: shop) }
            }
        }
    }

    private func saveRepeatedly(asCaller caller: Int, through shop: ShopProcess) async {
        let client = ShopClient(shop)
        var index = caller
        while !isStopped {
            do {
                try await Task.sleep(for: Self.interval)
            } catch {
                return
            }
            await save(ids[index % ids.count], with: client)
            index += callers
        }
    }

    private func save(_ id: Int, with client: ShopClient) async {
        do {
            var product = try await client.storedProduct(id)
            product.stock += 1
            try await client.update(product)
            state.withLock { $0.saved += 1 }
        } catch {
            state.withLock { $0.problems.append("\(error)") }
        }
    }
}
