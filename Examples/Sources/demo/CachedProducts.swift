import ShopAPI
import Synchronization

/// Helpers for checks that fill the cache and later count the products that had to be loaded from the database again.
enum CachedProducts {
    /// How long to wait for replication, which finishes after the response has been sent.
    static let replicationDelay = Duration.milliseconds(500)
    private static let fillAttemptsMax = 10

    /// Loads every product into the cache, waits for it to be replicated, and returns its entry.
    /// - Parameter tolerance: The fraction of the products that may need a second read without missing a speed target.
    @discardableResult
    static func fill(
        _ ids: ClosedRange<Int>,
        tolerance: Double = 0,
        environment: CheckEnvironment,
        shops: [ShopProcess]
    ) async throws -> [Int: ShopExplanation] {
        var entries: [Int: ShopExplanation] = [:]
        var missing = Array(ids)
        // One read may not be enough, because an instance that finds the owner slow loads the product without storing it.
        for _ in 0..<fillAttemptsMax {
            let problems = await environment.read(missing, from: shops)
            if let first = problems.first {
                throw CheckSetupError(description: "\(problems.count) products could not be preloaded: \(first)")
            }
            try await Task.sleep(for: replicationDelay)
            entries.merge(try await environment.explanations(of: missing, asking: shops[0])) { _, latest in latest }
            missing.removeAll { entries[$0]?.isHeld == true }
            if missing.isEmpty {
                return entries
            }
            if Double(missing.count) > tolerance * Double(ids.count) {
                environment.hasRefilled.store(true, ordering: .relaxed)
            }
        }
        throw CheckSetupError(description: "\(missing.count) products were not cached after \(fillAttemptsMax) reads")
    }

    /// Waits until the cluster is ready, and counts the products whose entry is gone or has been replaced by a new load.
    static func lostCount(of ids: [Int], before: [Int: ShopExplanation], environment: CheckEnvironment) async throws -> Int {
        try await environment.shops.waitForCluster()
        let after = try await environment.explanations(of: ids, asking: environment.shops.all[0])
        return ids.count { after[$0]?.stamp != before[$0]?.stamp }
    }

    /// Counts the products whose number of database queries has grown.
    static func reloadedCount(of ids: [Int], before: [Int: Int], after: [Int: Int]) -> Int {
        ids.count { after[$0, default: 0] > before[$0, default: 0] }
    }
}
