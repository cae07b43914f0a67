import CShopSQLite

/// The few operations of SQLite's C API that the shop needs.
final class SQLiteConnection {
    enum Value {
        case integer(Int)
        case text(String)
    }

    /// The current row of a query. It is valid only in the closure that receives it.
    struct Row {
        fileprivate let statement: OpaquePointer?

        func integer(at column: Int32) -> Int {
            Int(sqlite3_column_int64(statement, column))
        }

        func text(at column: Int32) -> String {
            let start = sqlite3_column_text(statement, column)
            let count = Int(sqlite3_column_bytes(statement, column))
            return String(decoding: UnsafeBufferPointer(start: start, count: count), as: UTF8.self)
        }
    }

    struct Failure: Error, CustomStringConvertible {
        let description: String
    }

    /// How long a statement waits for another process that is writing to the same file.
    private static let busyTimeout = Duration.seconds(10)
    /// `SQLITE_TRANSIENT`, which tells SQLite to copy a bound value. Swift cannot import the macro.
    private static let copyValue = unsafeBitCast(-1, to: sqlite3_destructor_type.self)

    private var handle: OpaquePointer?

    init(path: String) throws {
        try check(sqlite3_open(path, &handle))
        try check(sqlite3_busy_timeout(handle, Int32(Self.busyTimeout / .milliseconds(1))))
        // With these settings, a process crash loses nothing, and a machine crash loses at most the latest writes.
        try execute("PRAGMA journal_mode = WAL")
        try execute("PRAGMA synchronous = NORMAL")
    }

    deinit {
        sqlite3_close(handle)
    }

    /// The number of rows that the last statement inserted, updated or deleted.
    var changedRowCount: Int { Int(sqlite3_changes(handle)) }

    func execute(_ sql: String, _ values: [Value] = []) throws {
        try firstRow(sql, values) { _ in }
    }

    /// Returns the first column of the first row, or nil if there is no row.
    func integer(_ sql: String, _ values: [Value] = []) throws -> Int? {
        try firstRow(sql, values) { $0.integer(at: 0) }
    }

    /// Runs one statement and decodes its first row. Returns nil if there is no row.
    func firstRow<Result>(_ sql: String, _ values: [Value], decode: (Row) -> Result) throws -> Result? {
        try rows(sql, values, decode: decode).first
    }

    /// Runs one statement and decodes all its rows.
    func rows<Result>(_ sql: String, _ values: [Value], decode: (Row) -> Result) throws -> [Result] {
        var statement: OpaquePointer?
        let lengthUpToTerminator: Int32 = -1
        try check(sqlite3_prepare_v2(handle, sql, lengthUpToTerminator, &statement, nil))
        defer { sqlite3_finalize(statement) }

        var position: Int32 = 1
        for value in values {
            switch value {
            case .integer(let integer):
                try check(sqlite3_bind_int64(statement, position, Int64(integer)))
            case .text(let text):
                try check(sqlite3_bind_text(statement, position, text, Int32(text.utf8.count), Self.copyValue))
            }
            position += 1
        }

        var rows: [Result] = []
        while true {
            switch sqlite3_step(statement) {
            case SQLITE_ROW:
                rows.append(decode(Row(statement: statement)))
            case SQLITE_DONE:
                return rows
            default:
                throw lastFailure
            }
        }
    }

    private func check(_ status: Int32) throws {
        guard status == SQLITE_OK else { throw lastFailure }
    }

    private var lastFailure: Failure {
        Failure(description: "SQLite error \(sqlite3_errcode(handle)): \(String(cString: sqlite3_errmsg(handle)))")
    }
}
