internal import PeerCacheCore

/// Records the highest stamp that a shard has dropped from each primary-backup cache (`protocol.md, "Isolation of caches"`).
///
/// All caches share a bucket's eviction watermark, because 131,072 watermarks per cache would take too much memory. With only the shared
/// watermark, an expiry in one cache could make the store reject entries of other caches. So the store checks this table too. It rejects an
/// entry only if the entry is older than both the shared watermark and the stamp that is recorded here for its cache.
struct CacheWatermarks: Sendable {
    /// The highest dropped stamp of each cache, by cache index. `nil` means that the cache uses only the bucket's shared watermark.
    private var stamps: [Stamp?] = []

    subscript(cache: UInt16) -> Stamp? { Int(cache) < stamps.count ? stamps[Int(cache)] : nil }

    mutating func setIsolated(_ isIsolated: Bool, _ cache: UInt16) {
        while stamps.count <= Int(cache) {
            stamps.append(nil)
        }
        if !isIsolated {
            stamps[Int(cache)] = nil
        } else if stamps[Int(cache)] == nil {
            stamps[Int(cache)] = .zero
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

    /// Merges `other` into this value by keeping the higher watermark for each cache.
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
