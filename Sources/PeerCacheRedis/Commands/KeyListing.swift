internal import NIOCore

/// Implements the commands that iterate over the keys of a database: `SCAN`, `KEYS`, `DBSIZE` and `RANDOMKEY`.
enum KeyListing {
    /// The maximum pattern length, which bounds the time spent matching each key.
    private static let patternBytesMax = 4096
    private static let keysMax = 1_000_000
    /// The number of keys whose types are checked in one batch. The batch is small because the check reads the values, which may be large.
    private static let typeLookupBatchSize = 8

    static func pattern(_ arguments: Arguments, at index: Int) throws(CommandError) -> Glob {
        guard arguments.byteCount(index) <= patternBytesMax else {
            throw CommandError("ERR the pattern is longer than \(patternBytesMax) bytes")
        }
        return Glob(arguments.array(index))
    }

    static func scan(_ arguments: Arguments, _ session: Session, _ server: RedisServer) async throws -> Reply {
        let options = try ScanOptions(arguments, scanning: .keys)
        let store = server.store(session.database)
        let page = try await store.keys(from: options.cursor)

        var found = page.keys
        if let glob = options.glob {
            found = found.filter { glob.matches($0) }
        }
        if let type = options.type {
            found = try await filterByType(found, of: type, in: store)
        }

        let nextCursor = Reply.string("\(page.next ?? 0)")
        let keys = Reply.list(found.map { .bytes(ByteBuffer(bytes: $0)) })
        return .list([nextCursor, keys])
    }

    /// Filters keys by type. This reads their values, because the type is not stored anywhere else.
    private static func filterByType(_ keys: [[UInt8]], of type: String, in store: any KeyStore) async throws -> [[UInt8]] {
        var matching: [[UInt8]] = []
        for first in stride(from: 0, to: keys.count, by: typeLookupBatchSize) {
            let batch = Array(keys[first..<min(first + typeLookupBatchSize, keys.count)])
            let values = try await store.getMany(batch)
            for (key, value) in zip(batch, values) where value.map(CollectionType.type) == type {
                matching.append(key)
            }
        }
        return matching
    }

    static func keys(_ arguments: Arguments, _ session: Session, _ server: RedisServer) async throws -> Reply {
        let glob = try pattern(arguments, at: 1)
        var found: Set<[UInt8]> = []
        try await forEachPage(session, server) { keys in
            for key in keys where glob.matches(key) {
                found.insert(key)
            }
            guard found.count <= keysMax else {
                throw CommandError("ERR more than \(keysMax) keys match. Use SCAN")
            }
        }
        return .list(found.map { .bytes(ByteBuffer(bytes: $0)) })
    }

    static func dbsize(_ arguments: Arguments, _ session: Session, _ server: RedisServer) async throws -> Reply {
        var count = 0
        try await forEachPage(session, server) { count += $0.count }
        return .integer(Int64(count))
    }

    /// Returns a random key. The search starts at a random cursor, wraps around at the end, and picks from the first non-empty page.
    static func randomkey(_ arguments: Arguments, _ session: Session, _ server: RedisServer) async throws -> Reply {
        let store = server.store(session.database)
        for first in [Int.random(in: 0..<store.cursorEnd), 0] {
            var cursor: Int? = first
            while let from = cursor {
                try Task.checkCancellation()
                let page = try await store.keys(from: from)
                if let key = page.keys.randomElement() {
                    return .bytes(ByteBuffer(bytes: key))
                }
                cursor = page.next
            }
        }
        return .null
    }

    private static func forEachPage(_ session: Session, _ server: RedisServer, _ body: ([[UInt8]]) throws -> Void) async throws {
        var cursor: Int? = 0
        while let from = cursor {
            try Task.checkCancellation()
            let page = try await server.store(session.database).keys(from: from)
            try body(page.keys)
            cursor = page.next
        }
    }
}
