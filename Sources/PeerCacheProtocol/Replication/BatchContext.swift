package import PeerCacheCore
package import PeerCacheStore

/// An entry of a transfer batch, together with the ID that its key has in the local store.
struct BatchEntry {
    let entry: WireEntry
    let id: KeyID

    /// A copy of the key that outlives the batch.
    var ownedKey: OwnedKey { OwnedKey(cache: id.cache, bytes: Array(entry.key)) }

    var isRemoval: Bool { entry.kind == .tombstone && !WireAbsence.isAbsence(by: entry.value) }
}

/// The cache settings and the placement that the store needs to apply a transfer batch from another peer.
package struct BatchContext {
    /// Returns the local cache with this name. Entries of unknown caches are skipped.
    package var cache: (_ name: UnsafeRawBufferPointer) -> CacheIndex?
    /// Whether this peer stores this cache's entries in this slot.
    package var isReplica: (CacheIndex, Slot) -> Bool
    /// Whether the sender's data is authoritative for the cache. If it is not, this peer ignores the sender's watermarks, and keeps local
    /// entries that the sender lacks.
    package var isSourceAuthoritative: (CacheIndex, Slot) -> Bool
    /// Whether a stale sender may contribute to the cache.
    package var isCovered: (CacheIndex, StaleCoverage) -> Bool = { _, _ in false }
    /// Whether the cache was registered as a strict cache when this context was created.
    package var isStrict: (CacheIndex) -> Bool = { _ in false }
    /// The ``TransferPlan/Step/unseenRemovalsSince`` of each slot that has one.
    package var unseenRemovals: [Slot: ClockReading] = [:]  // Used only for lookups.
    package var hash: (CacheIndex, UnsafeRawBufferPointer) -> UInt64
    /// Returns `false` for a stamp that is too far in the future.
    package var accepts: (Stamp) -> Bool
    package var now: Tick
    /// Whether entries of unknown caches raise their bucket's watermark, as if they had been stored and evicted. Voters set this.
    package var evictsUnknownCaches: Bool

    package init(
        cache: @escaping (UnsafeRawBufferPointer) -> CacheIndex?,
        isReplica: @escaping (CacheIndex, Slot) -> Bool,
        isSourceAuthoritative: @escaping (CacheIndex, Slot) -> Bool = { _, _ in true },
        hash: @escaping (CacheIndex, UnsafeRawBufferPointer) -> UInt64,
        accepts: @escaping (Stamp) -> Bool,
        now: Tick,
        evictsUnknownCaches: Bool = false
    ) {
        self.cache = cache
        self.isReplica = isReplica
        self.hash = hash
        self.accepts = accepts
        self.now = now
        self.evictsUnknownCaches = evictsUnknownCaches
        self.isSourceAuthoritative = isSourceAuthoritative
    }

    func accepts(_ bucket: PayloadDecoder.Bucket) -> Bool {
        accepts(bucket.watermark) && bucket.cacheWatermarks.allSatisfy { accepts($0.stamp) }
    }

    /// Returns the batch's per-cache watermarks. The sender includes one for each cache that it is still fetching. A voter gets an empty
    /// result, because it needs the sender's ordinary watermarks, which are at least as high.
    private func watermarks(_ bucket: PayloadDecoder.Bucket, _ caches: [CacheIndex?]) -> [CacheIndex: Stamp] {
        guard !evictsUnknownCaches else { return [:] }
        var watermarks: [CacheIndex: Stamp] = [:]
        for (position, stamp) in bucket.cacheWatermarks {
            if let cache = caches[position] {
                watermarks[cache] = stamp
            }
        }
        return watermarks
    }

    /// Returns each cache's upper bound on the watermarks of all buckets in the batch.
    func watermarkLimits(_ bucket: PayloadDecoder.Bucket) -> [CacheIndex: Stamp] {
        var limits: [CacheIndex: Stamp] = [:]
        // The sender may have a primary-backup cache of the same name, whose watermark does not cover the sender's votes.
        let watermarks = evictsUnknownCaches ? bucket.strictWatermarks : bucket.watermarks
        for (name, stamp) in watermarks {
            if let index = cache(name) {
                limits[index] = stamp
            }
        }
        return limits
    }

    /// Returns a function that gives the sender's watermark for a cache in this bucket.
    /// - Parameter limits: The result of ``watermarkLimits(_:)``.
    func sourceWatermarks(_ bucket: PayloadDecoder.Bucket, _ caches: [CacheIndex?], limits: [CacheIndex: Stamp]) -> (CacheIndex) -> Stamp {
        let slot = Slot(containing: bucket.index)
        let bucketWatermark = bucket.watermark
        guard bucketWatermark > .zero else { return { _ in .zero } }
        let cacheWatermarks = watermarks(bucket, caches)
        return { [isSourceAuthoritative] cache in
            guard isSourceAuthoritative(cache, slot) else { return .zero }
            if let watermark = cacheWatermarks[cache] {
                return watermark
            }
            return min(bucketWatermark, limits[cache] ?? bucketWatermark)
        }
    }

    /// Returns the highest stamp of any entry in the bucket that belongs to an unknown cache.
    func highestUnknownCacheStamp(_ bucket: PayloadDecoder.Bucket, _ caches: [CacheIndex?]) -> Stamp {
        guard evictsUnknownCaches else { return .zero }
        var highest = Stamp.zero
        for entry in bucket.entries where caches[entry.cache] == nil && accepts(entry.stamp) {
            highest = max(highest, entry.stamp)
        }
        return highest
    }

    /// Returns the bucket's entries that this peer should store, oldest first. An entry may expire or be evicted as soon as it is stored,
    /// which raises the watermark. If older entries came after it, the watermark would reject them.
    func entries(_ bucket: PayloadDecoder.Bucket, _ caches: [CacheIndex?], rejectedCount: inout Int) -> [BatchEntry] {
        let oldestFirst = bucket.entries.count > 1 ? bucket.entries.sorted { $0.stamp < $1.stamp } : bucket.entries
        return oldestFirst.compactMap { entry in
            guard let cache = caches[entry.cache], isReplica(cache, Slot(containing: bucket.index)) else { return nil }
            let id = KeyID(hash: hash(cache, entry.key), cache: cache)
            guard id.bucket == bucket.index, accepts(entry.stamp) else {
                rejectedCount += 1
                return nil
            }
            return BatchEntry(entry: entry, id: id)
        }
    }
}
