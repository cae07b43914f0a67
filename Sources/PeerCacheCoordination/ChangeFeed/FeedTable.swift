internal import PeerCacheEngine

/// Runs the application's queries with a timeout, and reports their failures. Its methods throw only if the task is cancelled.
struct FeedTable: Sendable {
    /// The queries of the application, or those for generated triggers.
    struct Queries: Sendable {
        let fetch: @Sendable (_ after: Int64, _ limit: Int) async throws -> [ChangeFeed.Row]
        let delete: @Sendable (_ ids: [Int64]) async throws -> Void
        /// Returns whether more than `count` rows follow an ID.
        let hasRows: @Sendable (_ after: Int64, _ count: Int64) async throws -> Bool
    }

    let options: ChangeFeed.Options
    let monitor: FeedMonitor
    let describeError: @Sendable (any Error) -> String
    let queries: Queries
    let abandonedQueries = AbandonedQueries()

    /// Fetches a batch, and retries until that succeeds.
    func fetch(after start: Int64) async throws -> [ChangeFeed.Row] {
        var backoff = FeedBackoff.database
        while true {
            if let rows = try await query("fetch", { try await queries.fetch(start, options.batchSize) }) {
                let ids = [start] + rows.map(\.id)
                if zip(ids, ids.dropFirst()).allSatisfy({ $0 < $1 }) {
                    return rows
                }
                monitor.databaseFailed("fetch returned wrong rows; use `WHERE id > after ORDER BY id`")
            }
            try await backoff.wait()
        }
    }

    /// Makes one attempt to find out whether more than `count` rows follow an ID.
    func hasRows(after id: Int64, moreThan count: Int64) async throws -> Bool {
        try await query("fetch") { try await queries.hasRows(id, count) } ?? false
    }

    /// Makes one attempt to delete rows, and returns whether it succeeded.
    func acknowledge(_ ids: [Int64]) async throws -> Bool {
        guard !ids.isEmpty else { return true }
        let result: Void? = try await query("acknowledge") { try await queries.delete(ids) }
        guard result != nil else { return false }
        monitor.acknowledged(rowCount: ids.count)
        return true
    }

    /// Returns nil if the query fails. A query that ignores its timeout is reported, and then left to ``AbandonedQueries``.
    ///
    /// The query is not a child task, because some drivers ignore cancellation. If the feed stops, it cancels the query and abandons it.
    /// - Parameter onTimeout: Called before the wait for such a query, which can be long.
    func query<Output: Sendable>(
        _ name: String,
        onTimeout: () -> Void = {},
        _ body: @escaping @Sendable () async throws -> Output
    ) async throws -> Output? {
        try Task.checkCancellation()
        let running = RunningQuery(body)
        defer { running.cancel() }
        switch try await running.result(until: ClusterClock.monotonicNow + TimeSpan(options.queryTimeout)) {
        case .success(let output):
            return output
        case .failure(let error):
            monitor.databaseFailed("\(name) threw \(describeError(error))")
        case nil:
            monitor.databaseFailed("\(name) did not return within queryTimeout (\(options.queryTimeout))")
            running.cancel()
            onTimeout()
            try await abandonedQueries.waitOrAbandon(running, timeout: options.queryTimeout)
        }
        return nil
    }
}
