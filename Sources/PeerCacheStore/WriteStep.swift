internal import PeerCacheCore

/// The outcome of one attempt to write to a shard.
enum WriteStep: Sendable {
    case done(WriteResult, Stamp)
    /// The shard has evicted as much as it may without releasing its lock. The caller must retry.
    case retry
    /// The caller must free a page in another shard, trying `donor` first. Nothing was stamped or stored, but evictions may have occurred.
    case blocked(donor: Int)
}
