public import PeerCache
internal import PeerCacheEngine

extension CachePeer {
    /// Creates a service that invalidates this peer's caches when the database changes, and that checks its triggers. Add it to the
    /// `ServiceGroup` after the peer, on every instance. If an argument is invalid, a later `run()` of the peer throws.
    ///
    /// - Parameters:
    ///   - name: The name of the feed, 1...95 bytes of UTF-8. Its singleton is named `feed:` followed by this name.
    ///   - triggers: Which tables invalidate which caches. The database needs the statements of ``ChangeFeed/Triggers/migration()``.
    ///   - options: How the feed reads the table.
    ///   - execute: Runs one statement on the primary database, outside any transaction. It returns the text in the only column of each
    ///     row, which is named `value`. Up to four calls run at the same time.
    public func changeFeed(
        _ name: String,
        triggers: ChangeFeed.Triggers,
        options: ChangeFeed.Options = .init(),
        execute: @escaping @Sendable (_ statement: String) async throws -> [String]
    ) -> ChangeFeed {
        let database = FeedDatabase(statements: triggers.statements, execute: execute)
        let isValid = validate("change feed", named: name, problem: triggers.problem ?? options.problem)
        showFeedRules(triggers.statements.rules.map { (cache: $0.target.cache, text: $0.adminText) }, ofFeed: name)
        let queries = FeedTable.Queries(fetch: database.rows, delete: database.delete, hasRows: database.hasRows)
        return makeFeed(name, options: isValid ? options : .init(), checking: isValid ? database : nil, queries: queries)
    }

    /// Creates a change feed for a table and triggers that you maintain yourself, for example in MySQL. Such a feed cannot check its
    /// triggers, the types of their columns, or that all instances use one database. Add it to the `ServiceGroup` after the peer, on every
    /// instance. If an argument is invalid, a later `run()` of the peer throws.
    ///
    /// Both closures must use the primary database and allow concurrent calls.
    /// - Parameters:
    ///   - name: The name of the feed, 1...95 bytes of UTF-8. Its singleton is named `feed:` followed by this name.
    ///   - options: How the feed reads the table.
    ///   - fetch: Returns the first `limit` rows whose ID is greater than `after`, ordered by ID.
    ///   - acknowledge: Deletes exactly the rows with these IDs. Never delete a range, because IDs commit out of order.
    public func changeFeed(
        _ name: String,
        options: ChangeFeed.Options = .init(),
        fetch: @escaping @Sendable (_ after: Int64, _ limit: Int) async throws -> [ChangeFeed.Row],
        acknowledge: @escaping @Sendable (_ ids: [Int64]) async throws -> Void
    ) -> ChangeFeed {
        let isValid = validate("change feed", named: name, problem: options.problem)
        // `fetch` cannot count rows, so the distance between their IDs serves as an estimate.
        let queries = FeedTable.Queries(fetch: fetch, delete: acknowledge) { id, count in
            guard id <= .max - count else { return false }
            return try await !fetch(id + count, 1).isEmpty
        }
        return makeFeed(name, options: isValid ? options : .init(), checking: nil, queries: queries)
    }

    private func makeFeed(
        _ name: String,
        options: ChangeFeed.Options,
        checking database: FeedDatabase?,
        queries: FeedTable.Queries
    )
        -> ChangeFeed
    {
        let plugin = engine.plugins.first { FeedPlugin() }
        let monitor = plugin.feeds.state(named: name) { FeedMonitor(name: name, logger: logger) }
        let table = FeedTable(options: options, monitor: monitor, describeError: describeError, queries: queries)
        let source = FeedSource(table: table, database: database)
        // An interrupted batch stays in the table for the next holder, so a shutdown need not wait for it.
        var singleton = singleton("feed:\(name)", shutdownTimeout: .zero) {
            try await monitor.role.hold(options: table.options)
        }
        singleton.workExecutor = { LibraryExecutor.current }
        singleton.mayCompete = { monitor.role.isIdle }
        singleton.feedCoverage = { FeedCoverage(caches: self.feedCacheNames, rules: source.rules, database: source.identity) }
        return ChangeFeed(peer: self, singleton: singleton, source: source)
    }
}
