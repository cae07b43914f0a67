import PeerCacheCoordination
import PeerCacheEngine
import PeerCacheTestTraits
import Testing

@testable import PeerCache
@testable import PeerCacheTestSupport

/// Runs the samples in `docs/change-feed.md`. They are in this target because the feed needs its ``SQLite``.
@Suite(.simulated, .timeLimit(.minutes(2))) struct ChangeFeedSampleTests {
    private struct Database: Sendable {
        let sqlite: SQLite

        @discardableResult
        func run(_ statement: String) async throws -> [String] {
            try sqlite.execute(statement)
        }
    }

    private struct HiddenReasonError: Error, CustomStringConvertible, CustomDebugStringConvertible {
        let description = "hidden"
        let debugDescription = "the reason"
    }

    @Test func postgreSQLMigrationCoversTheTablesOfAllRules() throws {
        let triggers = ChangeFeed.Triggers.postgreSQL([
            .key(table: "products", column: "id", cache: "products"),
            .tag(table: "products", column: "category_id", prefix: "category:", cache: "lists"),  // Tags such as "category:7".
            .all(table: "settings", cache: "pages"),
        ])

        let migration = try triggers.migration().joined()
        for name in ["products", "category_id", "category:", "settings"] {
            #expect(migration.contains(name))
        }
    }

    @Test func watchedColumnsAreInTheMigration() throws {
        let rule = ChangeFeed.Rule.key(table: "users", column: "id", cache: "users").watching(["name", "email"])

        #expect(try ChangeFeed.Triggers.postgreSQL([rule]).migration().joined().contains("email"))
    }

    @Test(.enabled(if: SQLite.isInstalled)) func keyRuleInvalidatesOnlyTheKeyThatEqualsTheColumn() async throws {
        let database = Database(sqlite: try SQLite())
        try await database.run("CREATE TABLE products (id INTEGER PRIMARY KEY)")
        let triggers = ChangeFeed.Triggers.sqlite([.key(table: "products", column: "id", cache: "products")])
        for statement in try triggers.migration() {
            try await database.run(statement)
        }

        let process = try CacheProcess(cluster: "shop", mode: .server, environment: [:]) { $0 = testConfiguration() }
        let products = process.peer.cache("products", key: String.self, value: String.self, options: .reloadable(ttl: .hours(1)))
        let feed = process.peer.changeFeed("database", triggers: triggers) { statement in
            try await database.run(statement)
        }
        process.add(feed)
        try await process.start()
        // The feed clears the cache once, before it records the version of the new triggers.
        try await eventually("the feed has checked its triggers") { try await !database.run("SELECT 1 FROM peercache_triggers").isEmpty }

        try await products.set("42", "Lamp")
        try await products.set("acme:42", "Lamp")
        try await database.run("INSERT INTO products VALUES (42)")
        try await eventually("the row is acknowledged") { feed.status.acknowledgedRows == 1 }
        #expect(try await products.get("42") == nil)
        #expect(try await products.get("acme:42") == "Lamp")
        await process.stop()
    }

    @Test func describeErrorRevealsTheReason() async throws {
        let process = try CacheProcess(cluster: "shop") { configuration in
            configuration.describeError = { error in String(reflecting: error) }
        }

        #expect(process.peer.describeError(HiddenReasonError()) == "the reason")
        await process.stop()
    }
}
