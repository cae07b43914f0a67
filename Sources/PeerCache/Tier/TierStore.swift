/// A backing store behind the cluster. It preserves values when all peers restart, and holds values that do not fit in the peers' memory.
///
/// Only a key's owner accesses the key in the store. Keys and values are opaque bytes, and removals are stored as entries too.
/// ``MemoryTierStore`` is an example, and `checkTierStore` in `PeerCacheTesting` tests an implementation.
///
/// An operation that exceeds the tier's timeout is cancelled and counts as failed. After a failure, the peer pauses and calls ``connect()``
/// before any other operation. Until it has reconnected, the peer works without the store and tracks the writes that the store has missed.
///
/// Each cache also has a *watermark* entry, which marks all older entries as invalid. One peer reads the watermarks about once per second,
/// so that the store does not evict them as unused.
public protocol TierStore: Sendable {
    /// Connects to the store. Called before the first operation and after each failure. Only this method may switch to a different server.
    ///
    /// - Returns: An ID of the dataset. The ID must change whenever writes may have been lost, as in a failover or a restart from a
    ///   snapshot. A new ID makes the peers ignore all earlier entries. If acknowledged writes are never lost, the ID can be a constant.
    func connect() async throws -> String

    /// Returns the newest value of each key, in the order of `keys`, with nil for a key that has no value.
    func read(_ keys: [[UInt8]]) async throws -> [[UInt8]?]

    /// Stores each entry, unless its key already has a higher ``TierEntry/version``. The comparison and the write must be atomic.
    ///
    /// The store may evict entries at any time. If a new entry does not fit, the store must still remove the old entry and return true.
    /// - Returns: One result per entry, which is false if the store already had a higher version.
    func write(_ entries: [TierEntry]) async throws -> [Bool]
}

/// An entry that a peer writes to a ``TierStore``.
public struct TierEntry: Sendable, Hashable {
    /// The key, which starts with `peercache:1:`. It has at most 1,294 bytes, or 1,806 if the cluster and cache names contain colons.
    public let key: [UInt8]
    /// The value. Its size is between 13 and `n + 34` bytes, where `n` is the size of the largest cache value.
    public let value: [UInt8]
    /// The time after which the store should drop the entry, or nil if it never expires.
    public let lifetime: Duration?

    /// The version is the value's stamp, which follows a one-byte header.
    private static let versionOffset = 1
    private static let versionByteCount = 12

    package init(key: [UInt8], value: [UInt8], lifetime: Duration?) {
        self.key = key
        self.value = value
        self.lifetime = lifetime
    }

    /// The version, as 24 lowercase hexadecimal digits. Newer versions compare higher as strings. ``value`` also contains the version.
    public var version: String { Self.version(of: value) }

    /// Extracts the ``version`` from an entry's value, for stores that do not keep it separately.
    public static func version(of value: [UInt8]) -> String {
        value.dropFirst(versionOffset).prefix(versionByteCount).hexadecimalDigits
    }
}
