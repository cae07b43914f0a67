import Dispatch

/// One connection to the PostgreSQL server that the `PG` variables name. It connects again after an error.
///
/// The class is `Sendable` because only blocks on the serial `queue` use `connection`.
final class Database: @unchecked Sendable {
    typealias Row = [String?]

    private let library: LibPQ
    private let settings: String
    /// The calls of libpq block, so they must not run on Swift's thread pool.
    private let queue = DispatchQueue(label: "database")
    private var connection: LibPQ.Handle = nil

    /// - Parameter settings: A connection string that overrides the variables.
    init(settings: String = "") throws {
        self.settings = settings
        library = try LibPQ()
    }

    @discardableResult
    func query(_ sql: String) async throws -> [Row] {
        try await withCheckedThrowingContinuation { continuation in
            queue.async {
                continuation.resume(with: Result { try self.executeReconnecting(sql) })
            }
        }
    }

    /// Returns the first column of the first row, or nil if there is no row.
    func value(_ sql: String) async throws -> String? {
        try await query(sql).first?[0]
    }

    /// Retries on a new connection, because the server may have restarted since the last query. All queries are idempotent.
    private func executeReconnecting(_ sql: String) throws -> [Row] {
        if connection != nil, let rows = try? execute(sql) {
            return rows
        }
        connection = library.connect(settings)
        return try execute(sql)
    }

    private func execute(_ sql: String) throws -> [Row] {
        let result = library.execute(connection, sql, 0, nil, nil, nil, nil, 0)
        defer { library.clear(result) }

        guard LibPQ.successStatuses.contains(library.status(result)) else {
            let message = String(cString: library.errorMessage(connection))
            library.finish(connection)
            connection = nil
            throw Failure(message)
        }
        return (0..<library.rowCount(result)).map { row($0, of: result) }
    }

    private func row(_ row: Int32, of result: LibPQ.Handle) -> Row {
        (0..<library.columnCount(result)).map { column in
            guard library.isNull(result, row, column) == 0 else { return nil }
            return String(cString: library.value(result, row, column))
        }
    }
}
