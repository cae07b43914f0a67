package import PeerCacheCore

/// A bucket as two holders compare it: 52 bytes on the wire.
package struct BucketSummary: Hashable, Sendable {
    /// Most of one request.
    package static let countMax = 512
    /// Numbers of a digest.
    package static let words = BucketDigest.units + 2

    package var index: BucketIndex
    package var floor: Stamp
    package var digest: BucketDigest

    package init(index: BucketIndex, floor: Stamp, digest: BucketDigest) {
        self.index = index
        self.floor = floor
        self.digest = digest
    }

    /// Whether the two hold different entries. Only units that begin above both floors are compared: below a floor either side may have evicted.
    /// So holders that evict much compare only what was written lately.
    package func differs(from other: BucketSummary) -> Bool {
        let newest = max(digest.newestUnit, other.digest.newestUnit)
        let mine = digest.rolled(to: newest), others = other.digest.rolled(to: newest)
        let floor = max(floor, other.floor)
        if floor == .zero, mine.older != others.older { return true }
        let first = floor == .zero ? 0 : UInt64(BucketDigest.unit(floor)) + 1
        for back in 0..<UInt32(BucketDigest.units) where newest >= back && UInt64(newest - back) >= first {
            let cell = Int((newest - back) % UInt32(BucketDigest.units))
            if mine.cells[cell] != others.cells[cell] { return true }
        }
        return false
    }
}

extension ByteStore {
    /// What a bucket holds at one moment, in order of hash, tombstones included, and its floor. The id's hash has its lower half zero.
    ///
    /// What is over its time to live is left out as if it had been dropped, unless `withExpired` says otherwise: then the floor covers it.
    /// - Parameters:
    ///   - valueBytesMax: longer values are not looked at: `body` gets nil for them. Asked before each.
    ///   - body: gets the tags and the value behind them (``EntryInfo/split(_:)``). Runs under the shard's lock and must not call the store.
    ///   - gathered: gets the floors of caches that are being gathered.
    /// - Returns: the floor; nil when the slot is absent.
    /// - Complexity: O(entries of the bucket) under one lock.
    package func readBucket(
        _ bucket: BucketIndex, now: Tick, withExpired: Bool = false, valueBytesMax: () -> Int,
        gathered: (CacheIndex, Stamp) -> Void = { _, _ in },
        _ body: (KeyID, UnsafeRawBufferPointer, EntryInfo, UnsafeRawBufferPointer?) -> Void
    ) -> Stamp? {
        guard bucket.index >= 0 else { return nil }
        return shard(ofSlot: bucket.slot)?.pointee.lock.withLock { shard in
            guard shard.slots.isHeld(bucket.slot) else { return nil }
            var leftOut = Stamp.zero
            let floor = shard.bucket(bucket, now: now, valueBytesMax: valueBytesMax) { id, key, info, value in
                let fresh = info.fresh(afterlife(of: id.cache))
                if !withExpired, let expiry = fresh.expiry, now.isAtOrAfter(expiry) { return leftOut = max(leftOut, info.stamp) }
                body(id, key, fresh, value)
            }
            shard.entering.visit(bucket) { gathered(CacheIndex($0), $1) }
            return max(floor, leftOut)
        }
    }

    /// Digest and floor of a bucket; nil when its slot is absent. O(entries of the bucket).
    /// - Parameter isCompared: whether the entries of a cache count.
    package func summary(of bucket: BucketIndex, now: Tick, isCompared: (CacheIndex) -> Bool = { _ in true }) -> BucketSummary? {
        var digest = BucketDigest()
        let floor = readBucket(bucket, now: now, valueBytesMax: { 0 }) { id, _, info, _ in
            guard isCompared(id.cache) else { return }
            // Peers of commit a5176cb count a value with tags as a removal here, and the digests must match theirs.
            digest.toggle(
                hash: UInt32(truncatingIfNeeded: id.hash >> 32), stamp: info.stamp, isTombstone: info.isTombstone || info.tagCount > 0)
        }
        return floor.map { BucketSummary(index: bucket, floor: $0, digest: digest) }
    }

    /// Removes the entry with this stamp without raising the watermark, which would reject an older entry that replaces it.
    package func discard(_ id: KeyID, _ key: UnsafeRawBufferPointer, stamp: Stamp) {
        shard(of: id).pointee.lock.withLock { shard in
            let handle = shard.find(id, key)
            guard handle != 0, shard.entries[handle].stamp == stamp else { return }
            shard.remove(handle, isInWheel: shard.entries[handle].state.expires)
            shard.publishAge()
        }
    }

    /// Returns the stamp below which this store may have invalidated a key of a versioned cache.
    ///
    /// Merges raise the eviction watermark too, so it counts only up to the last invalidation that this store has applied.
    package func invalidationWatermark(of id: KeyID) -> Stamp {
        shard(of: id).pointee.lock.withLock { min($0.settledFloor(id), $0.lastInvalidation[id.cache.value] ?? .zero) }
    }

    /// Drops what is held of a bucket below the other holder's floor, unless that one holds the key too: it has dropped the same entry or a
    /// newer one.
    /// - Parameters:
    ///   - floor: of a cache; ``Stamp/zero``: the other holder does not speak for it.
    ///   - others: keys that the other holder holds.
    package func dropOutdated(
        _ bucket: BucketIndex, now: Tick, except others: Set<HeldKey> = [], below floor: (CacheIndex) -> Stamp
    ) {
        var outdated: [(KeyID, [UInt8], Stamp)] = []
        _ = readBucket(bucket, now: now, withExpired: true, valueBytesMax: { 0 }) { id, key, info, _ in
            let floor = floor(id.cache)
            guard info.stamp < floor else { return }
            let held = HeldKey(cache: id.cache, bytes: Array(key))
            if !others.contains(held) { outdated.append((id, held.bytes, floor)) }
        }
        for (id, key, floor) in outdated { key.withUnsafeBytes { _ = drop(id, $0.bytes, below: floor) } }
    }
}

/// A key of a cache, in memory of its own.
package struct HeldKey: Hashable, Sendable {
    package var cache: CacheIndex
    package var bytes: [UInt8]

    package init(cache: CacheIndex, bytes: [UInt8]) {
        self.cache = cache
        self.bytes = bytes
    }
}
