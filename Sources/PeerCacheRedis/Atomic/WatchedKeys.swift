internal import PeerCache
internal import PeerCacheCore

/// The keys that a client is watching. The client's next transaction is aborted if any of them has been written since `WATCH`.
final class WatchedKeys: Sendable {
    static let countMax = 16_384

    /// The recorded versions. A version is nil if the key could not be read, in which case the key counts as changed.
    private let versions = Lock<[DatabaseKey: KeyVersion?]>([:])

    var count: Int { versions.withLock { $0.count } }

    var keys: [DatabaseKey] { versions.withLock { Array($0.keys) } }

    /// Records the current version of each key. A key that is already watched keeps its earlier version.
    func watch(_ keys: [[UInt8]], in database: Int, of server: RedisServer) async throws {
        do {
            try await recordVersions(of: keys, in: database, of: server)
        } catch {
            // The keys that have no version yet count as changed.
            for key in keys {
                record(nil, for: DatabaseKey(key, in: database))
            }
            throw error
        }
    }

    private func recordVersions(of keys: [[UInt8]], in database: Int, of server: RedisServer) async throws {
        let store = server.store(database)
        let deadline = server.limits.lockDeadline(keyCount: keys.count)
        try store.refuseIfStrict()
        let entries = try await LockedKeys.retrying {
            try await store.lock(Array(Set(keys)), .unlocked, valueBytesMax: nil, until: deadline)
        }

        for key in keys {
            let version: KeyVersion
            if let entries {
                version = KeyVersion(entries[key])
            } else {
                // An owner does not support key locks, so read the keys one at a time.
                let stored = try await store.change(key) { (.keep, $0) }
                version = KeyVersion(stored)
            }
            record(version, for: DatabaseKey(key, in: database))
        }
    }

    private func record(_ version: KeyVersion?, for key: DatabaseKey) {
        versions.withLock { versions in
            if !versions.keys.contains(key) {
                versions.updateValue(version, forKey: key)
            }
        }
    }

    /// Returns whether the key has changed since it was watched, or false if it is not watched.
    func hasChanged(_ key: DatabaseKey, _ current: KeyVersion) -> Bool {
        guard let watched = versions.withLock({ $0[key] }) else { return false }
        return watched?.matches(current) != true
    }
}
