import Synchronization

/// Helpers for checks that cache pages and then change what they show.
enum CachedPages {
    private static let fillTimeout = Duration.seconds(30)
    private static let pollInterval = Duration.milliseconds(10)

    /// Requests a page until it is cached. One request may not be enough, because nothing is stored while an owner is slow.
    static func fill(_ id: Int, through client: ShopClient, environment: CheckEnvironment) async throws {
        _ = try await client.page(id)
        if try await client.page(id).isHit {
            return
        }
        environment.hasRefilled.store(true, ordering: .relaxed)
        guard try await poll(id, through: client, deadline: .now + fillTimeout, until: \.isHit) else {
            throw CheckSetupError(description: "\(client.shop.name) did not cache page \(id)")
        }
    }

    /// Returns false if a request that was sent after the deadline gets a page that does not meet the condition.
    static func poll(
        _ id: Int,
        through client: ShopClient,
        deadline: ContinuousClock.Instant,
        until condition: (ShopClient.Page) -> Bool
    ) async throws -> Bool {
        while true {
            let sentAt = ContinuousClock.now
            if condition(try await client.page(id)) {
                return true
            }
            guard sentAt < deadline else { return false }
            try await Task.sleep(for: pollInterval)
        }
    }
}
