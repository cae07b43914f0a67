package import PeerCacheCore
internal import Synchronization

/// Registers, clears and measures the caches that share a store.
extension ByteStore {
    /// Registers a cache and returns its index. Registering the same name again returns the same index. A cache takes about 200 bytes.
    /// Every 16th cache also takes `512 + 768 * shardCount` bytes. Values are evicted to make room if needed.
    /// - Throws: If the name exceeds 128 bytes of UTF-8, there are already 4,096 caches, or there is no room. The store is then unchanged.
    package func register(_ cache: String) throws(StoreError) -> CacheIndex {
        let bytes = cache.utf8.count
        guard bytes <= CacheTable.nameBytesMax else {
            throw .cacheNameTooLong(bytes: bytes, max: CacheTable.nameBytesMax)
        }
        while true {
            switch shared.caches.pointee.register(cache, shared.budget.pointee) {
            case .index(let index):
                return CacheIndex(index)
            case .full:
                throw .tooManyCaches(max: CacheTable.cachesMax)
            case .needs(let bytes):
                try makeRoom(forFixed: bytes)
            }
        }
    }

    /// Clears a cache by raising its watermark to `stamp`, if it is lower. Entries at or below the watermark become misses, and writes at
    /// or below it are rejected. This takes O(1), because ``sweep(now:bytesMax:)`` drops the entries later.
    package func raiseClearWatermark(_ cache: CacheIndex, to stamp: Stamp) {
        guard shared.caches.pointee.raiseWatermark(cache.value, to: stamp) else { return }
        clearCount.wrappingAdd(1, ordering: .acquiringAndReleasing)
    }

    /// Discards all cache clears and tag removals, because the peer's clock has moved backwards. Call this only while no slot is stored.
    package func resetClearWatermarks() {
        shared.caches.pointee.resetWatermarks()
        shared.tags.pointee.discardAll()
        removalHistory.discardAll()
    }

    /// Returns the stamp up to which a cache has been cleared, or ``Stamp/zero`` if it never was. This watermark is sent to every peer that
    /// takes over a slot or becomes a voter, so that no peer misses the clear.
    package func clearWatermark(_ cache: CacheIndex) -> Stamp {
        shared.caches.pointee.watermark(cache.value)
    }

    /// Reserves `bytes` for a permanent allocation, and evicts values if that is needed to make room.
    func reserveFixed(_ bytes: Int) throws(StoreError) {
        while !shared.budget.pointee.reserve(bytes) {
            try makeRoom(forFixed: bytes)
        }
        shared.budget.pointee.permanentBytes.wrappingAdd(bytes, ordering: .relaxed)
    }

    /// Undoes ``reserveFixed(_:)``.
    func releaseFixed(_ bytes: Int) {
        shared.budget.pointee.permanentBytes.wrappingSubtract(bytes, ordering: .relaxed)
        shared.budget.pointee.release(bytes)
    }

    /// Frees some memory to make room for a permanent allocation of `bytes`. Callers repeat this call until the allocation fits.
    func makeRoom(forFixed bytes: Int) throws(StoreError) {
        let trimmedPages = shared.arena.pointee.trim(shared.budget.pointee, for: bytes)
        if trimmedPages > 0 {
            return
        }
        // Small values are scattered over many pages, so a round can drop some without freeing a page.
        let progress = freePages(1, from: shared.ages.pointee.next(), except: nil)
        guard progress.pages > 0 || progress.dropped > 0 else {
            throw .noRoom(bytes: bytes, limit: shared.budget.pointee.limit)
        }
    }

    /// Returns a cache's entry counts and memory use in O(shards). All fields are zero for an unknown cache.
    package func usage(of cache: CacheIndex) -> CacheUsage {
        shared.caches.pointee.usage(cache.value)
    }

    /// Returns how many entries of a cache have been evicted since the store was created.
    package func evictions(of cache: CacheIndex) -> Int {
        shared.caches.pointee.evictions(cache.value)
    }
}
