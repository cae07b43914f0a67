internal import PeerCacheCore

/// Records the highest stamp that a shard has dropped from each cache (`protocol.md, "Isolation of caches"`).
///
/// All caches share a bucket's eviction watermark, because 131,072 watermarks per cache would take too much memory. With only the shared
/// watermark, an expiry in one cache could make the store reject entries of other caches. So the store checks this table too. It rejects an
/// entry only if the entry is older than both the shared watermark and the stamp that is recorded here for its cache.
struct CacheWatermarks: Sendable {
    /// The highest dropped stamp of each cache, by cache index. `nil` means that the cache uses only the bucket's shared watermark.
    private var stamps: [Stamp?] = []
    private var strictCaches: [UInt16] = []
    /// The watermark of all strict caches that are not registered. A voter drops their writes, but must remember that it has seen them.
    private(set) var unregistered = Stamp.zero

    subscript(cache: UInt16) -> Stamp? { Int(cache) < stamps.count ? stamps[Int(cache)] : nil }

    /// Gives a cache its own watermark. A strict cache inherits the watermark that has covered it so far.
    mutating func isolate(_ cache: UInt16, isStrict: Bool) {
        while stamps.count <= Int(cache) {
            stamps.append(nil)
        }
        if stamps[Int(cache)] == nil {
            stamps[Int(cache)] = .zero
        }
        strictCaches.removeAll { $0 == cache }
        if isStrict {
            strictCaches.append(cache)
            raise(cache, to: unregistered)
        }
    }

    mutating func raise(_ cache: UInt16, to stamp: Stamp) {
        if let current = self[cache], stamp > current {
            stamps[Int(cache)] = stamp
        }
    }

    mutating func raiseAll(to stamp: (_ cache: UInt16) -> Stamp) {
        for cache in stamps.indices where stamps[cache] != nil {
            raise(UInt16(cache), to: stamp(UInt16(cache)))
        }
    }

    /// Raises ``unregistered``, and the watermarks of the strict caches that the caller took for unregistered.
    mutating func raiseUnregistered(to stamp: Stamp, isKnown: (_ cache: UInt16) -> Bool) {
        unregistered = max(unregistered, stamp)
        for cache in strictCaches where !isKnown(cache) {
            raise(cache, to: stamp)
        }
    }

    /// Merges `other` into this value by keeping the higher watermark for each registered cache.
    mutating func formUnion(_ other: Self) {
        if stamps.isEmpty {
            self = other
        } else {
            raiseAll { other[$0] ?? .zero }
        }
    }

    var all: [(cache: CacheIndex, stamp: Stamp)] {
        stamps.enumerated().compactMap { cache, stamp in
            guard let stamp else { return nil }
            return (CacheIndex(UInt16(cache)), stamp)
        }
    }
}
