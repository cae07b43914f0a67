import NIOPosix
import Synchronization

/// Runs queries on one SQLite connection. The calls block, so they run on a thread of their own.
///
/// A real application would use a database library. The shop calls SQLite directly, because such a library would be the slowest part of the
/// demo's build.
final class SQLiteDatabase: Sendable {
    private let connection: Mutex<SQLiteConnection>
    private let thread: NIOThreadPool

    init(path: String) throws {
        connection = Mutex(try SQLiteConnection(path: path))
        thread = NIOThreadPool(numberOfThreads: 1)
        thread.start()
    }

    deinit {
        thread.shutdownGracefully { _ in }
    }

    func withConnection<Result: Sendable>(_ body: @escaping @Sendable (SQLiteConnection) throws -> Result) async throws -> Result {
        try await thread.runIfActive {
            try self.connection.withLock { try body($0) }
        }
    }

    /// Runs `body` in a transaction, which is rolled back if `body` throws.
    func withTransaction<Result: Sendable>(_ body: @escaping @Sendable (SQLiteConnection) throws -> Result) async throws -> Result {
        try await withConnection { connection in
            try connection.execute("BEGIN IMMEDIATE")
            do {
                let result = try body(connection)
                try connection.execute("COMMIT")
                return result
            } catch {
                try? connection.execute("ROLLBACK")
                throw error
            }
        }
    }
}
