internal import NIOCore

/// The keys of one database that a command has set to small values with the same TTL. ``AtomicRunner`` sends them in bulk.
struct OverwriteGroup: Sendable {
    private struct Kind: Hashable {
        let database: Int
        let ttl: Duration?
    }

    private static let valueBytesMax = 8 << 10

    let database: Int
    /// If this is nil, the database's default TTL applies.
    let ttl: Duration?
    let values: [(key: [UInt8], value: ByteBuffer)]

    /// Returns the largest group among the keys, or nil if there is none with several keys.
    init?(largestAmong keys: [DatabaseKey], in space: KeySpace) {
        var groups: [Kind: [(key: [UInt8], value: ByteBuffer)]] = [:]
        for key in keys {
            guard let state = space.states[key], state.isOverwritten, case .store(let value, let ttl) = state.change else { continue }
            guard value.readableBytes <= Self.valueBytesMax else { continue }
            groups[Kind(database: key.database, ttl: ttl), default: []].append((key.bytes, value))
        }
        guard let (kind, values) = groups.max(by: { $0.value.count < $1.value.count }), values.count > 1 else { return nil }
        database = kind.database
        ttl = kind.ttl
        self.values = values
    }

    var keys: Set<DatabaseKey> { Set(values.map { DatabaseKey($0.key, in: database) }) }

    /// Writes the keys and releases their locks. Returns the keys that must be written individually instead.
    func write(under locks: (any KeyLocks)?) async -> [DatabaseKey] {
        let unwritten = await locks?.overwriteTogether(values, ttl: ttl) ?? []
        return unwritten.map { DatabaseKey($0, in: database) }
    }
}
