internal import NIOCore
internal import PeerCache
internal import PeerCacheCore

/// The cache operations on which the Redis commands are built. ``CacheStore`` implements them for a peer, and tests use an in-memory store.
protocol KeyStore: Sendable {
    /// Whether the cache is known to have a loader.
    var hasLoader: Bool { get }
    /// The number of reads that returned a miss instead of an error, because the key's owner did not answer.
    var failedReads: Int { get }
    func get(_ key: [UInt8]) async throws -> StoredValue?
    /// Returns the values in the order of the keys.
    func getMany(_ keys: [[UInt8]]) async throws -> [ByteBuffer?]
    func set(_ key: [UInt8], _ value: ByteBuffer, ttl: Duration?) async throws
    /// Writes the values with one request per owner. If a write fails, this throws the first error, but other writes may have succeeded.
    func setMany(_ values: [(key: [UInt8], value: ByteBuffer)]) async throws
    func removeAll() async throws
    /// Calls `decide` with the current value and applies the change that it returns. Calls it again if the value changed in the meantime.
    func change<Result: Sendable>(_ key: [UInt8], _ decide: (StoredValue?) throws -> (KeyChange, Result)) async throws -> Result
    /// The timeout for a single-key command.
    var callTimeout: TimeSpan { get }
    /// Runs the operations of a command, which must finish by `deadline`.
    func withDeadline<Result>(_ deadline: MonotonicTime, _ body: () async throws -> Result) async throws -> Result
    /// The exclusive upper bound for cursors.
    var cursorEnd: Int { get }
    /// Returns one page of keys and the cursor of the next page, which is nil after the last page. The first cursor is 0.
    func keys(from cursor: Int) async throws -> (keys: [[UInt8]], next: Int?)

    // MARK: Multi-key commands

    /// Whether this is a strict (quorum) cache, which supports only reads and plain writes.
    var isStrict: Bool { get }
    /// Whether a write can be refused for lack of room.
    var isCacheOnly: Bool { get }
    /// Throws if the cache is strict. The error is the same one that ``change(_:_:)`` throws in a strict cache.
    func refuseIfStrict() throws
    /// Locks and reads the keys, which must be distinct. Call this inside `LockedKeys.retrying`.
    /// - Parameter valueBytesMax: The limit on the values' total size. Pass nil to read only metadata. A strict cache then reads nothing.
    /// - Returns: The locks, or nil if an owner has registered the cache as strict and this peer has not.
    func lock(
        _ keys: [[UInt8]],
        _ mode: LockedKeys.Mode,
        valueBytesMax: Int?,
        until deadline: MonotonicTime
    ) async throws -> (any KeyLocks)?
    /// Runs the reads of one command with a shared deadline. If the cache has a loader, there is no deadline.
    func withReadDeadline<Result>(keyCount: Int, _ body: () async -> Result) async -> Result
    /// The cluster's current time, for use with ``areUnchanged(_:since:)``.
    var now: Stamp { get }
    /// Returns true if none of the keys was written after `stamp`. Values that were read after `stamp` then form a consistent snapshot.
    func areUnchanged(_ keys: [[UInt8]], since stamp: Stamp) async -> Bool

    // MARK: Synchronous fast paths that need no other peer

    /// Calls `body` with the value and returns true on a hit. Returns false on a miss, and nil if the caller must use ``get(_:)``.
    func getNow(_ key: [UInt8], _ body: (UnsafeRawBufferPointer) -> Void) -> Bool?
    /// Like ``areUnchanged(_:since:)``, but asks no other peer. A result of false is inconclusive, so the caller must then use that method.
    func areUnchangedNow(_ keys: [[UInt8]], since stamp: Stamp) -> Bool
    /// Whether ``setNow(_:_:ttl:)`` and ``changeNow(_:_:)`` normally succeed for every key.
    var writesSynchronously: Bool { get }
    /// Writes the value locally if possible. If this returns false, nothing changed and the caller must use ``set(_:_:ttl:)``.
    func setNow(_ key: [UInt8], _ value: ByteBuffer, ttl: Duration?) -> Bool
    /// Applies the change locally if possible. If this returns nil, nothing changed and the caller must use ``change(_:_:)``.
    func changeNow<Result: Sendable>(_ key: [UInt8], _ decide: (StoredValue?) -> (KeyChange, Result)) throws -> Result?
}
