package import PeerCacheCore

/// Keeps the objects of possibly stale entries, because most of them are still current and decoding them again is expensive.
///
/// A *suspended* entry is never a hit and cannot be extended. Invalidations, clears and its deadline remove it like any other entry.
extension NearStore {
    /// The expiry that marks an entry as suspended. Unlike an old epoch, this mark cannot become valid again by wrapping around.
    package static var suspendedExpiry: MonotonicTime { .zero }

    /// Identifies a suspended entry.
    package struct SuspendedEntry: Sendable, Hashable {
        package let hash: UInt64
        package let cache: UInt16
        package let key: [UInt8]
        package let stamp: Stamp

        package init(hash: UInt64, cache: UInt16, key: [UInt8], stamp: Stamp) {
            self.hash = hash
            self.cache = cache
            self.key = key
            self.stamp = stamp
        }
    }

    /// Returns the key's object if it has this stamp, even if the entry has expired or is possibly stale.
    package func object(hash: UInt64, cache: UInt16, key: UnsafeRawBufferPointer, stamp: Stamp) -> AnyObject? {
        let shard = shard(of: hash)
        shard.lock.lock()
        defer { shard.lock.unlock() }
        guard let position = shard.position(hash: hash, cache: cache, key: key) else { return nil }
        let record = shard.record(position)
        guard record.stamp == stamp else { return nil }
        return record.object?.retain().takeRetainedValue()
    }

    /// Returns `false` if the entry has been removed, replaced or resumed.
    package func isSuspended(_ entry: SuspendedEntry) -> Bool {
        let shard = shard(of: entry.hash)
        shard.lock.lock()
        defer { shard.lock.unlock() }
        return position(of: entry, in: shard) != nil
    }

    /// Makes a suspended entry valid again, under the same conditions as an insertion. The entry keeps its deadline.
    /// - Parameter token: A token from before the owner was asked whether the entry is current.
    /// - Returns: `false` if the entry stays suspended, because it may have become stale since the token was taken.
    package func resume(_ entry: SuspendedEntry, token: Token, expires: MonotonicTime) -> Bool {
        let shard = shard(of: entry.hash)
        shard.lock.lock()
        defer { shard.lock.unlock() }
        guard let position = position(of: entry, in: shard) else { return true }
        guard !mayBeStale(hash: entry.hash, cache: entry.cache, stamp: entry.stamp, token: token, in: shard) else { return false }
        let deadline = shard.record(position).deadline
        shard.table.setLifetime(NearRecord.Lifetime(epoch: token.epoch, expires: min(expires, deadline)), at: position)
        return true
    }

    /// Removes an entry if it is still suspended.
    package func discard(_ entry: SuspendedEntry) {
        var unlinked = NearRetired()
        let shard = shard(of: entry.hash)
        shard.lock.lock()
        if let position = position(of: entry, in: shard) {
            remove(position, from: shard, unlinked: &unlinked)
        }
        shard.lock.unlock()
        retire(unlinked, mayWait: false)
    }

    /// Returns `nil` if the entry has been removed, replaced or resumed. The caller must hold the shard's lock.
    private func position(of entry: SuspendedEntry, in shard: NearShard) -> Int? {
        let position = entry.key.withUnsafeBytes { shard.position(hash: entry.hash, cache: entry.cache, key: $0) }
        guard let position else { return nil }
        let record = shard.record(position)
        return record.isSuspended && record.stamp == entry.stamp ? position : nil
    }
}
