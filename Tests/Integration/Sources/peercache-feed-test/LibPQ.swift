import Foundation

/// The functions of PostgreSQL's client library that ``Database`` needs. They are loaded at run time, so the package builds without it.
struct LibPQ: Sendable {
    typealias Handle = OpaquePointer?
    typealias Text = UnsafePointer<CChar>

    /// `PGRES_COMMAND_OK` and `PGRES_TUPLES_OK`.
    static let successStatuses: Set<Int32> = [1, 2]

    let connect: @convention(c) (_ settings: Text) -> Handle
    let finish: @convention(c) (_ connection: Handle) -> Void
    let errorMessage: @convention(c) (_ connection: Handle) -> Text
    /// Like most drivers, it uses the extended protocol, which allows only one statement.
    let execute:
        @convention(c) (
            _ connection: Handle, _ sql: Text, _ parameterCount: Int32, _ types: Handle, _ values: Handle, _ lengths: Handle,
            _ formats: Handle, _ resultFormat: Int32
        ) -> Handle
    let status: @convention(c) (_ result: Handle) -> Int32
    let rowCount: @convention(c) (_ result: Handle) -> Int32
    let columnCount: @convention(c) (_ result: Handle) -> Int32
    let isNull: @convention(c) (_ result: Handle, _ row: Int32, _ column: Int32) -> Int32
    let value: @convention(c) (_ result: Handle, _ row: Int32, _ column: Int32) -> Text
    let clear: @convention(c) (_ result: Handle) -> Void

    init() throws {
        guard let library = dlopen("libpq.so.5", RTLD_NOW) else {
            throw Failure("Cannot load libpq.so.5. Install PostgreSQL's client library.")
        }
        func function<Function>(_ name: String) throws -> Function {
            guard let address = dlsym(library, name) else { throw Failure("libpq has no function \(name).") }
            return unsafeBitCast(address, to: Function.self)
        }
        connect = try function("PQconnectdb")
        finish = try function("PQfinish")
        errorMessage = try function("PQerrorMessage")
        execute = try function("PQexecParams")
        status = try function("PQresultStatus")
        rowCount = try function("PQntuples")
        columnCount = try function("PQnfields")
        isNull = try function("PQgetisnull")
        value = try function("PQgetvalue")
        clear = try function("PQclear")
    }
}
