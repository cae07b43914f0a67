internal import NIOCore
internal import PeerCacheCore

/// The state of a key at the time it was locked.
struct LockedEntry: Sendable {
    var stored: StoredValue?
    /// A stamp that changes with every write of the key, including a removal.
    var version = Stamp.zero
    /// The size of the largest value that the key's owner accepts.
    var valueBytesMax = Int.max
}

/// The locks that a command holds on keys of one cache, together with the entries that were read under those locks.
protocol KeyLocks: Sendable {
    subscript(key: [UInt8]) -> LockedEntry { get }
    /// Whether a lock may have been released before its timeout, which can happen when the placement changes.
    var mayHaveExpiredEarly: Bool { get }
    /// Writes a key and releases its lock.
    /// - Parameter isOverwrite: Whether a plain `SET` replaced the value. If so, other regions invalidate the key.
    /// - Returns: False if the lock was lost, in which case the caller must use ``writeWithoutLock(_:to:)``.
    func writeIfLocked(_ change: KeyChange, to key: [UInt8], isOverwrite: Bool) async throws -> Bool
    /// Writes as many values as it can with one request per owner, and releases their locks.
    /// - Returns: The other keys, for which the caller must use ``writeIfLocked(_:to:isOverwrite:)``.
    func overwriteTogether(_ values: [(key: [UInt8], value: ByteBuffer)], ttl: Duration?) async -> [[UInt8]]
    /// Writes a key whose lock was lost, and throws if the key has changed since it was locked.
    func writeWithoutLock(_ change: KeyChange, to key: [UInt8]) async throws
    /// Counts each key as a hit or a miss in the cache's statistics.
    func countReads()
    /// Releases all locks except those on the `retained` keys. Each retained key is unlocked later, when it is written.
    func release(except retained: Set<[UInt8]>)
}
