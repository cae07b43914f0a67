/// Helpers for checks that fill the cache and later count the products that had to be loaded from the database again.
enum CachedProducts {
    /// How long to wait for replication, which finishes after the response has been sent.
    static let replicationDelay = Duration.milliseconds(500)

    /// Loads every product into the cache and waits for it to be replicated.
    static func fill(_ ids: ClosedRange<Int>, environment: CheckEnvironment, shops: [ShopProcess]) async throws {
        let problems = await environment.read(Array(ids), from: shops)
        if let first = problems.first {
            throw CheckSetupError(description: "\(problems.count) products could not be preloaded: \(first)")
        }
        try await Task.sleep(for: replicationDelay)
    }

    /// Counts the products whose number of database queries has grown.
    static func reloadedCount(of ids: [Int], before: [Int: Int], after: [Int: Int]) -> Int {
        ids.count { after[$0, default: 0] > before[$0, default: 0] }
    }
}
