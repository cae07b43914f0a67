internal import NIOCore
internal import PeerCache
internal import PeerCacheCore
internal import PeerCacheStore

/// Adapts the locks on a cache's keys for the Redis commands, by translating expiries with the database's ``ExpiryPolicy``.
struct CacheLocks: KeyLocks {
    let keys: LockedKeys
    let expiry: ExpiryPolicy

    var mayHaveExpiredEarly: Bool { keys.mayHaveExpiredEarly }

    subscript(key: [UInt8]) -> LockedEntry {
        guard let entry = keys.entries[key] else { return LockedEntry() }
        let stored = entry.cached.map { expiry.value($0, readAt: entry.readAt) }
        return LockedEntry(stored: stored, version: entry.version, valueBytesMax: entry.valueBytesMax)
    }

    func writeIfLocked(_ change: KeyChange, to key: [UInt8], isOverwrite: Bool) async throws -> Bool {
        try await keys.writeIfLocked(translate(change, of: key), to: key, isOverwrite: isOverwrite)
    }

    func overwriteTogether(_ values: [(key: [UInt8], value: ByteBuffer)], ttl: Duration?) async -> [[UInt8]] {
        let stored = expiry.stored(ttl)
        // These values need a tag (see `ExpiryPolicy`), which a batch cannot carry.
        guard stored.tags.isEmpty else { return values.map(\.key) }
        return await keys.overwriteTogether(values, ttl: stored.ttl)
    }

    func writeWithoutLock(_ change: KeyChange, to key: [UInt8]) async throws {
        try await keys.writeWithoutLock(translate(change, of: key), to: key)
    }

    private func translate(_ change: KeyChange, of key: [UInt8]) -> ByteCache.Change {
        let entry = keys.entries[key]?.cached
        let hasDefaultTTL = self[key].stored?.hasDefaultTTL ?? false
        return expiry.change(change, of: entry, hasDefaultTTL: hasDefaultTTL)
    }

    func countReads() {
        keys.countReads()
    }

    func release(except retained: Set<[UInt8]>) {
        keys.release(except: retained)
    }
}
