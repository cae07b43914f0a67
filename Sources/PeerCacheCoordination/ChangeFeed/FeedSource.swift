internal import PeerCache
internal import PeerCacheEngine

/// One instance's access to a feed's database. It creates the readers, and keeps track of which database that is.
final class FeedSource: Sendable {
    let table: FeedTable
    /// It is nil if the application has its own triggers and queries.
    private let database: FeedDatabase?
    private let lastIdentity = Lock<String?>(nil)

    init(table: FeedTable, database: FeedDatabase?) {
        self.table = table
        self.database = database
    }

    var rules: [ChangeFeed.Rule] { database?.statements.rules ?? [] }

    /// A description that is equal on all instances that use the same database. It is nil while the database does not answer.
    var identity: String? { lastIdentity.withLock { $0 } }

    func makeReader(on peer: CachePeer, scope: FeedScope) -> FeedReader {
        let checker = database.map { TriggerChecker(peer: peer, database: $0, table: table, scope: scope) }
        return FeedReader(peer: peer, table: table, checker: checker, scope: scope)
    }

    /// Keeps ``identity`` current until the task is cancelled. It returns at once if the application has its own queries.
    func keepIdentifying() async throws {
        guard let database else { return }
        while true {
            let identity = try await table.query("identifying the database", onTimeout: forgetIdentity) { try await database.identity() }
            lastIdentity.withLock { $0 = identity }
            try await ClusterClock.sleep(for: table.options.checkInterval)
        }
    }

    private func forgetIdentity() {
        lastIdentity.withLock { $0 = nil }
    }
}
