internal import NIOCore
internal import PeerCacheCore

/// A stored value and its metadata, as the Redis commands see them.
struct StoredValue: Sendable, Hashable {
    var value: ByteBuffer
    /// The remaining TTL, or nil if the value does not expire.
    var ttl: Duration?
    /// The stamp of the key's last write.
    var stamp = Stamp.zero
    /// Whether `ttl` comes from the database's default rather than from a client.
    var hasDefaultTTL = false
}
