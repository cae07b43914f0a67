import PeerCache
import PeerCacheCoordination

/// The shop's change feed. Triggers record each changed product in an outbox table, whichever program has changed it. One instance reads
/// the table and invalidates those products, which also removes the pages that show them.
struct ProductChanges: Sendable {
    private static let triggers = ChangeFeed.Triggers.sqlite([.key(table: "products", column: "id", cache: "products")])

    let database: SQLiteDatabase

    /// Runs the migration only once, because each run makes the feed clear the cache.
    static func createIfNeeded(in database: SQLiteConnection) throws {
        guard try database.integer("SELECT 1 FROM sqlite_master WHERE name = 'peercache_triggers'") == nil else { return }
        for statement in try triggers.migration() {
            try database.execute(statement)
        }
    }

    func feed(on peer: CachePeer) -> ChangeFeed {
        peer.changeFeed("database", triggers: Self.triggers) { statement in
            try await database.withConnection { connection in
                try connection.rows(statement, []) { $0.text(at: 0) }
            }
        }
    }
}
