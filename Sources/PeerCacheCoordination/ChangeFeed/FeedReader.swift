internal import PeerCache
internal import PeerCacheEngine

/// Reads a change feed's table. One task *polls* for new rows, and tries each of them once. Another task *sweeps* the table for
/// the rows that remain, so that retries never delay a poll. If the library has generated the triggers, a third task checks them.
struct FeedReader: Sendable {
    /// The pause between sweeps if only rejected rows remain. Such a row can be corrected, or its cache can be registered later.
    private static let idleSweepInterval = TimeSpan.seconds(10)
    /// While polls skip the lower IDs, only a sweep finds a row that commits late. The pause is then this multiple of a sweep's duration.
    private static let sweepPauseFactor = 5
    /// The pause between the batches of a sweep, which limits its load on the database.
    private static let sweepPause = Duration.milliseconds(20)
    /// If more rows than this are waiting, the reader clears the caches that fill its batches, which is much faster than removing keys.
    private static let backlogRowsMax: Int64 = 10_000
    /// A backlog clears only the caches that have more than one in this many rows of a batch.
    private static let backlogShareDivisor = 20

    private let peer: CachePeer
    private let table: FeedTable
    private let checker: TriggerChecker?
    private let scope: FeedScope
    private let backlog: FeedBacklog
    private var monitor: FeedMonitor { table.monitor }

    init(peer: CachePeer, table: FeedTable, checker: TriggerChecker?, scope: FeedScope) {
        self.peer = peer
        self.table = table
        self.checker = checker
        self.scope = scope
        backlog = FeedBacklog(batchSize: table.options.batchSize)
    }

    /// Runs until the task is cancelled, or until a holder's poll ends after it has lost the lease.
    func run() async throws {
        monitor.backlog.withLock { $0 = scope == .holder ? backlog : nil }
        defer { monitor.backlog.withLock { $0 = nil } }
        let lastID = try await checker?.prepare()
        try await withThrowingDiscardingTaskGroup { group in
            group.addTask { try? await checker?.keepChecking() }
            group.addTask { try? await keepSweeping() }
            try await keepPolling(from: FeedCursor(highestID: lastID ?? 0))
            group.cancelAll()
        }
    }

    private func keepPolling(from cursor: FeedCursor) async throws {
        var cursor = cursor
        var acknowledged: Set<Int64> = []
        var isFarBehind = false
        var backoff = FeedBackoff.database
        while true {
            let rows = try await fetch(at: &cursor)
            let hasReachedEnd = rows.count < table.options.batchSize
            cursor.advance(past: rows.map(\.id), hasReachedEnd: hasReachedEnd)
            let hasUndeletedRows = rows.contains { acknowledged.contains($0.id) }

            var batch = makeBatch(rows.filter { !backlog.isDeferred($0.id) })
            if hasReachedEnd {
                isFarBehind = false
            } else if !isFarBehind, let firstID = batch.groups.first(where: fillsBatches)?.ids.first {
                isFarBehind = try await table.hasRows(after: firstID, moreThan: Self.backlogRowsMax)
            }
            if isFarBehind {
                batch.widen(reportingTo: monitor) { fillsBatches($0) ? "more than \(Self.backlogRowsMax) changes were waiting" : nil }
            }
            // A poll does not wait for a slow peer, because that would delay the next rows.
            let confirmed = await invalidate(batch.groups)
            acknowledged = try await finish(batch, confirmed: confirmed)
            backlog.endPoll(leaving: rows.map(\.id).filter { !acknowledged.contains($0) })
            if scope == .holder {
                guard monitor.role.completePoll() else { return }
            }

            if hasUndeletedRows {
                monitor.databaseFailed("fetch returned acknowledged rows; delete them, read from the primary, and never reuse an ID")
                try await backoff.wait()
                continue
            }
            backoff = .database
            if hasReachedEnd {
                backlog.caughtUp(at: cursor.scannedAt)
                try await ClusterClock.sleep(for: table.options.pollInterval)
            }
        }
    }

    private func fetch(at cursor: inout FeedCursor) async throws -> [ChangeFeed.Row] {
        let scanStart = backlog.pollStart
        let start = max(scanStart, cursor.start)
        let startedAt = ClusterClock.monotonicNow
        let rows = try await table.fetch(after: start)
        if start == scanStart {
            cursor.endScan(startedAt: startedAt)
        }
        return rows
    }

    private func fillsBatches(_ group: FeedBatch.Group) -> Bool {
        group.ids.count > table.options.batchSize / Self.backlogShareDivisor
    }

    /// A row whose text may not match the application's clears its cache, because it could otherwise be acknowledged without any effect.
    private func makeBatch(_ rows: [ChangeFeed.Row]) -> FeedBatch {
        var batch = FeedBatch(rows, in: scope, peer: peer, monitor: monitor)
        batch.widen(reportingTo: monitor) { group in
            guard let checker, group.values.contains(where: \.isText) else { return nil }
            // SQLite allows a blob in a column of any type.
            let blobReason = "a row has a binary value, but the cache's keys are text; use a key type that matches the column"
            return checker.ambiguity(of: group.target) ?? (group.values.contains(where: \.isBlobAsText) ? blobReason : nil)
        }
        return batch
    }

    private func keepSweeping() async throws {
        var backoff = FeedBackoff.invalidations
        var sweptAt = ClusterClock.monotonicNow
        var sweepDuration = TimeSpan.zero
        while true {
            try await backoff.wait()
            let startedAt = ClusterClock.monotonicNow
            let pause = backlog.pollStart > 0 ? min(sweepDuration * Self.sweepPauseFactor, Self.idleSweepInterval) : Self.idleSweepInterval
            if backlog.hasUnconfirmedRows || startedAt - sweptAt >= pause {
                let failedTargets = try await sweep()
                sweptAt = ClusterClock.monotonicNow
                sweepDuration = sweptAt - startedAt
                guard failedTargets.isEmpty else { continue }
            }
            backoff = .invalidations
        }
    }

    /// Reads all rows that polls skip. It waits for slow peers, because a peer that stays slow must still receive its invalidations.
    ///
    /// Once a cache's tags or its clear have failed, the sweep retries no more such rows. It would otherwise empty the healthy peers'
    /// caches again with every batch. Keys are always retried, because they have different owners.
    /// - Returns: The targets for which a whole group has failed.
    private func sweep() async throws -> Set<FeedBatch.Target> {
        let lastID = backlog.beginSweep()
        var failedTargets: Set<FeedBatch.Target> = []
        var start: Int64 = 0
        while start < lastID {
            let rows = try await table.fetch(after: start)
            start = rows.last?.id ?? lastID

            let batch = makeBatch(rows.filter { $0.id <= lastID })
            // A row that is not deferred has committed late, so the healthy peers have not received it yet.
            let groups = batch.groups.filter { group in
                group.target.kind == .key || !failedTargets.contains(group.target) || !group.ids.allSatisfy(backlog.isDeferred)
            }
            let confirmed = await invalidate(groups)
            let acknowledged = try await finish(batch, confirmed: confirmed)
            for group in groups where acknowledged.isDisjoint(with: group.ids) {
                failedTargets.insert(group.target)
            }
            try await ClusterClock.sleep(for: Self.sweepPause)
        }
        backlog.endSweep()
        return failedTargets
    }

    /// Invalidates the groups concurrently, and returns the IDs of the confirmed rows.
    private func invalidate(_ groups: [FeedBatch.Group]) async -> [Int64] {
        await withTaskGroup(of: [Int64].self) { tasks in
            for group in groups {
                tasks.addTask { await group.invalidate(on: peer, reportingTo: monitor) }
            }
            return await tasks.reduce(into: []) { $0 += $1 }
        }
    }

    /// Acknowledges the confirmed rows of a batch, and defers the others. Returns the IDs of the acknowledged rows.
    private func finish(_ batch: FeedBatch, confirmed: [Int64]) async throws -> Set<Int64> {
        let isDeleted = try await table.acknowledge(confirmed.sorted())
        let acknowledged = isDeleted ? Set(confirmed) : []
        let unconfirmed = batch.groups.flatMap(\.ids).filter { !acknowledged.contains($0) }
        backlog.deferRows(rejected: batch.rejectedIDs, unconfirmed: unconfirmed)
        return acknowledged
    }
}
