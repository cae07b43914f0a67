internal import PeerCacheEngine

/// Runs the application's queries with a timeout, and reports their failures. Its methods throw only if the task is cancelled.
struct FeedTable: Sendable {
    let options: ChangeFeed.Options
    let monitor: FeedMonitor
    let describeError: @Sendable (any Error) -> String
    let fetchRows: @Sendable (Int64, Int) async throws -> [ChangeFeed.Row]
    let deleteRows: @Sendable ([Int64]) async throws -> Void

    /// Fetches a batch, and retries until that succeeds.
    func fetch(after start: Int64) async throws -> [ChangeFeed.Row] {
        var backoff = FeedBackoff.database
        while true {
            if let rows = try await query("fetch", { try await fetchRows(start, options.batchSize) }) {
                let ids = [start] + rows.map(\.id)
                if zip(ids, ids.dropFirst()).allSatisfy({ $0 < $1 }) {
                    return rows
                }
                monitor.databaseFailed("fetch returned wrong rows; use `WHERE id > after ORDER BY id`")
            }
            try await backoff.wait()
        }
    }

    /// Makes one attempt to find a row whose ID exceeds `id` by more than `distance`.
    func hasRow(beyond id: Int64, by distance: Int64) async throws -> Bool {
        guard id <= .max - distance else { return false }
        let rows = try await query("fetch") { try await fetchRows(id + distance, 1) }
        return rows?.isEmpty == false
    }

    /// Makes one attempt to delete rows, and returns whether it succeeded.
    func acknowledge(_ ids: [Int64]) async throws -> Bool {
        guard !ids.isEmpty else { return true }
        let result: Void? = try await query("acknowledge") { try await deleteRows(ids) }
        guard result != nil else { return false }
        monitor.acknowledged(rowCount: ids.count)
        return true
    }

    /// Returns nil if the query fails. A query that ignores its timeout is reported and then awaited, so that queries cannot pile up.
    ///
    /// The query is not a child task, because some drivers ignore cancellation. If the feed stops, it cancels the query and abandons it.
    /// - Parameter onTimeout: Called before the wait for such a query, which may never end.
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
            _ = try await running.result(until: .distantFuture)
        }
        return nil
    }
}
