import Synchronization

/// Runs the feed's statements as the role `feed`, which has only the privileges that the manual lists.
///
/// A test can delay deletions, which holds the feed between invalidating and acknowledging. It can also make a poll hang in the
/// database, on a connection of its own.
final class FeedConnection: Sendable {
    let delaysDeletions = Atomic(false)
    let delayedDeletions = Atomic(0)
    let hangsNextPoll = Atomic(false)
    let fetches = Atomic(0)

    private let database: Database

    init() throws {
        database = try Database(settings: "user=feed")
    }

    func execute(_ statement: String) async throws -> [String] {
        if statement.contains("WHERE id >") {
            fetches.add(1, ordering: .relaxed)
            if hangsNextPoll.exchange(false, ordering: .relaxed) {
                try await Database(settings: "user=feed").query("SELECT pg_sleep(3600)")
            }
        }
        while statement.hasPrefix("DELETE"), delaysDeletions.load(ordering: .relaxed) {
            delayedDeletions.add(1, ordering: .relaxed)
            defer { delayedDeletions.subtract(1, ordering: .relaxed) }
            try await Task.sleep(for: .milliseconds(50))
        }
        return try await database.query(statement).compactMap { $0[0] }
    }
}
