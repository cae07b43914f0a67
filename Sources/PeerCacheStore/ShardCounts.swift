/// The statistics of one shard, which `ByteStore.memory` adds up.
struct ShardCounts: Sendable {
    var evictions = 0
    var expiries = 0
    var collectedTombstones = 0
    var droppedValues = RemovalCounts()
    /// The number of entries, including tombstones.
    var entries = 0
    var tombstones = 0
}
