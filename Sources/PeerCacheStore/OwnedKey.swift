/// A copy of a key together with its cache. Unlike the store's own buffers, it stays valid after the shard's lock is released.
package struct OwnedKey: Hashable, Sendable {
    package var cache: CacheIndex
    package var bytes: [UInt8]

    package init(cache: CacheIndex, bytes: [UInt8]) {
        self.cache = cache
        self.bytes = bytes
    }
}
