/// Helpers for checks that fill the cache and later count the products that had to be loaded from the database again.
enum CachedProducts {
    /// Loads every product into the cache and waits for it to be replicated.
    static func fill(_ ids: ClosedRange<Int>, stage: CheckEnvironment, shops: [ShopProcess]) async throws {
        let problems = await stage.read(Array(ids), from: shops)
        if let first = problems.first {
            throw CheckSetupError(description: "\(problems.count) products could not be preloaded: \(first)")
        }
        try await Task.sleep(for: .milliseconds(500))  // Replication finishes after the response has been sent.
    }

    static func readAgain(_ ids: [Int], before: [Int: Int], after: [Int: Int]) -> Int {
        ids.filter { (after[$0] ?? 0) > (before[$0] ?? 0) }.count
    }
}
