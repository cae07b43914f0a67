import Foundation
import PeerCacheEngine

/// A database in memory. The library is loaded at run time, so that the package builds without it.
final class SQLite: Sendable {
    struct Failure: Error {
        let message: String
    }

    private typealias Texts = UnsafeMutablePointer<UnsafePointer<CChar>?>
    private typealias Open = @convention(c) (_ path: UnsafePointer<CChar>, _ connection: UnsafeMutablePointer<UInt>) -> Int32
    private typealias Close = @convention(c) (_ connection: UInt) -> Int32
    private typealias ErrorMessage = @convention(c) (_ connection: UInt) -> UnsafePointer<CChar>
    private typealias OnRow = @convention(c) (_ context: UnsafeMutableRawPointer, _ count: Int32, _ values: Texts, _ names: Texts) -> Int32
    private typealias Execute =
        @convention(c) (_ connection: UInt, _ sql: UnsafePointer<CChar>, OnRow, _ context: UnsafeMutableRawPointer, _ error: UInt) -> Int32

    static var isInstalled: Bool { library != nil }
    private static var library: UnsafeMutableRawPointer? { dlopen("libsqlite3.so.0", RTLD_NOW) ?? dlopen("libsqlite3.dylib", RTLD_NOW) }

    /// The address of the connection.
    private let connection: Lock<UInt>

    init() throws {
        var address: UInt = 0
        guard try Self.function("sqlite3_open", Open.self)(":memory:", &address) == 0 else { throw Failure(message: "cannot open") }
        connection = Lock(address)
    }

    deinit {
        _ = try? Self.function("sqlite3_close", Close.self)(connection.withLock { $0 })
    }

    /// Returns the first column of each row.
    @discardableResult
    func execute(_ sql: String) throws -> [String] {
        let execute = try Self.function("sqlite3_exec", Execute.self)
        let errorMessage = try Self.function("sqlite3_errmsg", ErrorMessage.self)
        let appendRow: OnRow = { context, _, values, _ in
            context.assumingMemoryBound(to: [String].self).pointee.append(values[0].map { String(cString: $0) } ?? "NULL")
            return 0
        }
        return try connection.withLock { connection in
            var rows: [String] = []
            let status = withUnsafeMutablePointer(to: &rows) { execute(connection, sql, appendRow, $0, 0) }
            guard status == 0 else { throw Failure(message: String(cString: errorMessage(connection))) }
            return rows
        }
    }

    func execute(all statements: [String]) throws {
        for statement in statements {
            try execute(statement)
        }
    }

    private static func function<Function>(_ name: String, _ type: Function.Type) throws -> Function {
        guard let library, let address = dlsym(library, name) else { throw Failure(message: "cannot load \(name)") }
        return unsafeBitCast(address, to: type)
    }
}
