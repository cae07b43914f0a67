package import PeerCacheCore

/// The highest stamp that each primary-backup cache has dropped in one shard (`Protocol.md, "Isolation of caches"`).
///
/// A bucket's eviction watermark is shared by all caches, because a table of 131,072 watermarks for each cache would not fit. On its own it
/// would let the expiry of one cache's entries reject the older entries of another. A cache's own watermark is an upper limit on it, so an
/// entry is rejected only if the same cache has dropped a newer one.
struct CacheWatermarks: Sendable {
    /// The watermarks by cache index. `nil` means that the bucket's watermark applies without a limit.
    private var stamps: [Stamp?] = []

    subscript(cache: UInt16) -> Stamp? { Int(cache) < stamps.count ? stamps[Int(cache)] : nil }

    mutating func setIsolated(_ isIsolated: Bool, _ cache: UInt16) {
        while stamps.count <= Int(cache) { stamps.append(nil) }
        stamps[Int(cache)] = isIsolated ? stamps[Int(cache)] ?? .zero : nil
    }

    mutating func raise(_ cache: UInt16, to stamp: Stamp) {
        if let current = self[cache], stamp > current { stamps[Int(cache)] = stamp }
    }

    mutating func raiseAll(to stamp: (_ cache: UInt16) -> Stamp) {
        for cache in stamps.indices where stamps[cache] != nil { raise(UInt16(cache), to: stamp(UInt16(cache))) }
    }

    /// Takes the higher watermark of each cache.
    mutating func formUnion(_ other: Self) {
        if stamps.isEmpty { self = other } else { raiseAll { other[$0] ?? .zero } }
    }

    var all: [(cache: CacheIndex, stamp: Stamp)] {
        stamps.enumerated().compactMap { cache, stamp in stamp.map { (CacheIndex(UInt16(cache)), $0) } }
    }
}

extension ByteStore {
    /// Sets whether a cache has a watermark of its own. Call this before the cache stores anything. Strict caches have none, because their
    /// voters also answer for caches that they have not registered.
    package func setWatermarkIsolated(_ isIsolated: Bool, _ cache: CacheIndex) {
        for number in 0..<shardCount { cells[number].withLock { $0.watermarks.setIsolated(isIsolated, cache.value) } }
    }

    /// Returns a watermark for each isolated cache that covers everything the cache has dropped from these slots.
    package func cacheWatermarks(of slots: some Sequence<Slot>) -> [(cache: CacheIndex, stamp: Stamp)] {
        var result = CacheWatermarks(), previous: Int?
        for number in slots.lazy.map({ $0.index >> self.shardShift }) where number != previous {
            cells[number].withLock { result.formUnion($0.watermarks) }
            previous = number
        }
        return result.all
    }
}
