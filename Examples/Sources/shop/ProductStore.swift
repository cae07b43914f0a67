import Foundation
import ShopAPI
import Synchronization

/// The error that queries throw during a simulated outage. Tests and the demo start an outage by creating the file `<database>.down`.
/// The file `<database>.<name>.down` affects only the instance with that name.
struct DatabaseDown: Error {}

/// The shop's SQLite database, which also counts the queries that it serves.
///
/// Each read is delayed to simulate a remote database. The delay gives concurrent requests for the same product time to overlap.
final class ProductStore: Sendable {
    /// How long to wait for another process that is creating the database.
    private static let creationTimeout = Duration.seconds(60)

    /// Reads have their own connection, so that they continue while a write waits for another process.
    private let reader: SQLiteDatabase
    private let writer: SQLiteDatabase
    private let queryDelay: Duration
    /// The paths of the outage markers. Product queries fail while one of these files exists.
    private let outageMarkers: [String]
    private let queries: Mutex<Queries>
    let productCount: Int

    private struct Queries {
        var total = 0
        /// The query counts of the initial products, indexed by product ID. Other products are counted only in `total`, so that the array
        /// cannot grow.
        var byProduct: [Int]

        mutating func record(_ id: Int) {
            total += 1
            if byProduct.indices.contains(id) {
                byProduct[id] += 1
            }
        }
    }

    /// Opens the database, creating and populating it if it does not exist. Several processes may call this concurrently.
    static func open(path: String, instance: String?, productCount: Int, queryDelay: Duration) async throws -> ProductStore {
        try await FileLock.with(path: path + ".lock", timeout: creationTimeout) {
            let writer = try SQLiteDatabase(path: path)
            let storedCount = try await writer.withTransaction { database in
                try createIfNeeded(database, productCount: productCount)
                try database.execute("CREATE TABLE IF NOT EXISTS ratings (id INTEGER PRIMARY KEY, stars INTEGER NOT NULL)")
                try ProductChanges.createIfNeeded(in: database)
                return try database.integer("SELECT value FROM settings WHERE name = 'productCount'") ?? productCount
            }
            let reader = try SQLiteDatabase(path: path)
            var markers = ["\(path).down"]
            if let instance {
                markers.append("\(path).\(instance).down")
            }
            return ProductStore(reader: reader, writer: writer, outageMarkers: markers, productCount: storedCount, queryDelay: queryDelay)
        }
    }

    private init(reader: SQLiteDatabase, writer: SQLiteDatabase, outageMarkers: [String], productCount: Int, queryDelay: Duration) {
        self.reader = reader
        self.writer = writer
        self.outageMarkers = outageMarkers
        self.productCount = productCount
        self.queryDelay = queryDelay
        self.queries = Mutex(Queries(byProduct: Array(repeating: 0, count: productCount + 1)))
    }

    /// Creates the tables and products. This runs in one transaction, so a process that dies halfway leaves no partial database behind.
    private static func createIfNeeded(_ database: SQLiteConnection, productCount: Int) throws {
        guard try database.integer("SELECT 1 FROM sqlite_master WHERE name = 'settings'") == nil else { return }
        try database.execute("CREATE TABLE settings (name TEXT PRIMARY KEY, value INTEGER NOT NULL)")
        try database.execute(
            """
            CREATE TABLE products (
                id INTEGER PRIMARY KEY, name TEXT NOT NULL, category TEXT NOT NULL, description TEXT NOT NULL,
                priceCents INTEGER NOT NULL, stock INTEGER NOT NULL)
            """
        )
        var generator = ProductGenerator(seed: 1)
        for id in 1...productCount {
            try upsert(generator.product(id: id), in: database)
        }
        try database.execute("INSERT INTO settings VALUES ('productCount', ?)", [.integer(productCount)])
    }

    var changes: ProductChanges { ProductChanges(database: writer) }

    /// Returns the product, or nil if it does not exist. Every call counts as one query, even if it fails.
    func product(_ id: Int) async throws -> Product? {
        queries.withLock { $0.record(id) }
        if queryDelay > .zero {
            try await Task.sleep(for: queryDelay)
        }
        if outageMarkers.contains(where: { FileManager.default.fileExists(atPath: $0) }) {
            throw DatabaseDown()
        }
        return try await reader.withConnection { database in
            let query = "SELECT name, category, description, priceCents, stock FROM products WHERE id = ?"
            return try database.firstRow(query, [.integer(id)]) { row in
                Product(
                    id: id,
                    name: row.text(at: 0),
                    category: row.text(at: 1),
                    description: row.text(at: 2),
                    priceCents: row.integer(at: 3),
                    stock: row.integer(at: 4)
                )
            }
        }
    }

    /// Inserts or replaces a product.
    /// - Returns: Whether the product is new.
    func save(_ product: Product) async throws -> Bool {
        try await writer.withTransaction { database in
            let isNew = try database.integer("SELECT 1 FROM products WHERE id = ?", [.integer(product.id)]) == nil
            try Self.upsert(product, in: database)
            return isNew
        }
    }

    /// Deletes a product.
    /// - Returns: Whether the product existed.
    func delete(_ id: Int) async throws -> Bool {
        try await writer.withTransaction { database in
            try database.execute("DELETE FROM products WHERE id = ?", [.integer(id)])
            return database.changedRowCount > 0
        }
    }

    /// Returns the number of stars that a product has received. This does not count as a query.
    func rating(_ id: Int) async throws -> Int {
        try await reader.withConnection { try $0.integer("SELECT stars FROM ratings WHERE id = ?", [.integer(id)]) } ?? 0
    }

    func addStar(_ id: Int) async throws {
        try await writer.withTransaction { database in
            try database.execute("INSERT INTO ratings VALUES (?, 1) ON CONFLICT (id) DO UPDATE SET stars = stars + 1", [.integer(id)])
        }
    }

    private static func upsert(_ product: Product, in database: SQLiteConnection) throws {
        let values: [SQLiteConnection.Value] = [
            .integer(product.id), .text(product.name), .text(product.category), .text(product.description),
            .integer(product.priceCents), .integer(product.stock),
        ]
        try database.execute("INSERT OR REPLACE INTO products VALUES (?, ?, ?, ?, ?, ?)", values)
    }

    /// Returns whether the database responds. This does not count as a query.
    func isReachable() async -> Bool {
        let answer = try? await reader.withConnection { try $0.integer("SELECT 1") }
        return answer == 1
    }

    /// The number of product queries since startup.
    var queryCount: Int { queries.withLock { $0.total } }

    /// Returns the query count of each product in `ids` that has been read at least once.
    func queryCounts(in ids: ClosedRange<Int>) -> [Int: Int] {
        queries.withLock { queries in
            var counts: [Int: Int] = [:]
            let countedIDs = ids.clamped(to: 0...productCount)
            for id in countedIDs where queries.byProduct[id] > 0 {
                counts[id] = queries.byProduct[id]
            }
            return counts
        }
    }
}
