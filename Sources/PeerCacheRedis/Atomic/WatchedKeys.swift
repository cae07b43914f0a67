internal import PeerCache
internal import PeerCacheCore

/// The state of a key as `WATCH` compares it.
enum KeyVersion: Sendable {
    case present(Stamp)
    /// The stamp of the key's last removal reveals a key that was created and deleted again. It is nil if the owner does not report it.
    case absent(Stamp?)

    init(_ held: HeldValue?) { self = held.map { .present($0.stamp) } ?? .absent(nil) }

    init(_ entry: LockedEntry) { self = entry.held.map { .present($0.stamp) } ?? .absent(entry.version) }

    func matches(_ other: KeyVersion) -> Bool {
        switch (self, other) {
        case (.present(let stamp), .present(let otherStamp)), (.absent(let stamp?), .absent(let otherStamp?)): stamp == otherStamp
        case (.absent, .absent): true
        case (.present, .absent), (.absent, .present): false
        }
    }
}

/// The keys that a client watches. Its next transaction does nothing if one of them has been written since.
final class WatchedKeys: Sendable {
    static let countMax = 16_384

    /// A version is nil if the key could not be read. It then counts as changed.
    private let versions = Lock<[DatabaseKey: KeyVersion?]>([:])

    var count: Int { versions.withLock { $0.count } }

    var keys: [DatabaseKey] { versions.withLock { Array($0.keys) } }

    /// Records the current versions of keys. A key that is already watched keeps its earlier version.
    func watch(_ keys: [[UInt8]], in database: Int, of server: RedisServer) async throws {
        func record(_ key: [UInt8], _ version: KeyVersion?) {
            let key = DatabaseKey(key, in: database)
            versions.withLock { if $0[key] == nil { $0[key] = .some(version) } }
        }
        defer { for key in keys { record(key, nil) } }
        let store = server.store(database), deadline = server.limits.lockDeadline(keyCount: keys.count)
        try store.refuseIfStrict()
        let entries = try await LockedKeys.retrying {
            try await store.lock(Array(Set(keys)), .unlocked, valueBytesMax: nil, until: deadline)
        }
        if let entries {
            for key in keys { record(key, KeyVersion(entries[key])) }
        } else {
            for key in keys { record(key, KeyVersion(try await store.change(key) { (.keep, $0) })) }
        }
    }

    /// Returns false for a key that is not watched.
    func hasChanged(_ key: DatabaseKey, _ current: KeyVersion) -> Bool {
        guard let watched = versions.withLock({ $0[key] }) else { return false }
        return watched?.matches(current) != true
    }
}
