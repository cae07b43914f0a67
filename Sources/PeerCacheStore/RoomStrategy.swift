/// Where an attempt to write looks for memory if the store is full. A write moves down this list as its attempts fail.
enum RoomStrategy: Sendable {
    /// Evict from another shard if that shard has much older values.
    case preferDonor
    /// Evict from the key's own shard, and turn to other shards only if it has nothing left.
    case preferOwnShard
    /// Other shards cannot free any more memory, so discard the write if it does not fit.
    case lastAttempt
}
