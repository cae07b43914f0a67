/// The entry counts and memory use of one cache. Cleared and expired entries are included until a sweep drops them.
package struct CacheUsage: Hashable, Sendable {
    /// The number of values, without tombstones.
    package var entries = 0
    package var tombstones = 0
    /// The bytes used by values and tombstones. An entry takes `key.count + value.count` bytes, rounded up, plus 56 bytes of overhead for
    /// its header and the index.
    package var bytes = 0
    /// The part of `bytes` that values use.
    package var valueBytes = 0

    mutating func add(_ other: CacheUsage) {
        entries &+= other.entries
        tombstones &+= other.tombstones
        bytes &+= other.bytes
        valueBytes &+= other.valueBytes
    }
}

/// The statistics of a store, for metrics. They are collected one shard at a time, so they are only exact if there are no writes.
package struct StoreStatistics: Hashable, Sendable {
    package var limit = 0
    /// The bytes that count against the limit. They are the sum of the fixed tables and the committed pages.
    package var usedBytes = 0
    /// The bytes used by values and tombstones, as in ``CacheUsage/bytes``.
    package var entryBytes = 0
    /// The number of values, without tombstones.
    package var entries = 0
    package var tombstones = 0
    package var storedSlots = 0
    package var evictions = 0
    /// The number of entries that were dropped because they expired, including tombstones.
    package var expiries = 0
    /// The number of tombstones that were dropped early because tombstones exceeded 5 % of the limit.
    package var collectedTombstones = 0
    package var droppedValues = RemovalCounts()
}
