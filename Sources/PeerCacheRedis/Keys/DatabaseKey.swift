/// A key together with the index of its database.
struct DatabaseKey: Sendable, Hashable {
    let bytes: [UInt8]
    let database: Int

    init(_ bytes: [UInt8], in database: Int) {
        self.bytes = bytes
        self.database = database
    }
}
