internal import PeerCacheCore
internal import Synchronization

/// Stores the entries of a range of slots. Writers hold the shard's lock in ``ByteStore/lockedShards``. Lock-free readers validate their
/// reads with ``seqLock`` (see ``StoreReader``).
///
/// Shards cannot deadlock. A shard never calls another shard, and the locks in `StoreShared` are always taken after the shard's lock.
struct Shard: ~Copyable, @unchecked Sendable {  // Its memory is accessed only under its lock, or atomically.
    let number: Int
    let shared: StoreShared
    let seqLock: SeqLock
    let entries: EntryMemory
    let index: ShardIndex
    var slab: Slab
    var order: EvictionOrder
    /// The tombstones in write order. The oldest are dropped first.
    var tombstones = PolicyList(queue: 0)
    var wheel: TimerWheel
    var slots: SlotTable
    var transferWatermarks = TransferWatermarks()
    /// The eviction watermarks of the caches that have their own.
    var watermarks = CacheWatermarks()
    /// For each versioned cache, the stamp of the latest removal that had no source version. The dictionary is never iterated.
    var lastInvalidation: [UInt16: Stamp] = [:]
    var counts = ShardCounts()
    /// The shard that was checked most recently in the search for a donor (see ``ShardAges``).
    var donorCursor = 0
    /// The hash at which ``dropCleared(scanMax:bytesMax:)`` resumes.
    var clearingHash: UInt64 = 0
    /// The time of the last write or expiry pass.
    var now = Tick(0)
    /// An atomic cannot be moved, so this makes the compiler pass the shard by address. Otherwise, it copies all 600 bytes for every call
    /// of a non-mutating method.
    private let addressOnly = Atomic(false)

    // MARK: Looking up

    /// Returns the handle of a key's entry, or 0. The entry may be a tombstone, expired or cleared. This compares at most 36 entries.
    func find(_ id: KeyID, _ key: UnsafeRawBufferPointer) -> UInt32 {
        let hash = id.storedHash
        return index.find(hash) { handle in
            let entry = entries[handle]
            return entry.hash == hash && entry.cache == id.cache.value && KeyBytes.areEqual(self.key(entry), key)
        }
    }

    /// Returns whether an entry's cache was cleared, or one of its tags was removed, after the entry was written.
    func isCleared(_ entry: EntryRef) -> Bool {
        if shared.caches.pointee.isCleared(entry.cache, clock: entry.clock, origin: entry.origin) {
            return true
        }
        return isRemovedByTag(entry)
    }

    /// Returns whether an entry is a value that has neither expired nor been cleared.
    func isReadable(_ entry: EntryRef, now: Tick) -> Bool {
        if entry.state.isTombstone || entry.isAbsence {
            return false
        }
        return !entry.isExpired(at: now) && !isCleared(entry)
    }

    /// Returns a key's entry and records a hit, if the entry is a readable value. Returns `nil` for any other entry, such as a tombstone.
    mutating func findAndRecordHit(_ id: KeyID, _ key: UnsafeRawBufferPointer, now: Tick) -> EntryRef? {
        let handle = find(id, key)
        guard handle != 0 else { return nil }
        let entry = entries[handle]
        guard isReadable(entry, now: now) else { return nil }
        order.hit(handle, entries)
        return entry
    }

    /// Returns the key's entry, if any. An entry counts as missing if its cache was cleared or one of its tags was removed.
    func storedEntry(_ id: KeyID, _ key: UnsafeRawBufferPointer) -> EntryRef? {
        let handle = find(id, key)
        guard handle != 0, !isCleared(entries[handle]) else { return nil }
        return entries[handle]
    }

    /// Returns the stamp that a write must exceed if the key has no entry.
    func watermark(_ id: KeyID) -> Stamp {
        let keyWatermark = transferWatermarks.watermark(id) ?? evictionWatermark(id)
        let clearWatermark = shared.caches.pointee.watermark(id.cache.value)
        return max(keyWatermark, clearWatermark)
    }

    /// Returns the eviction watermark that normally applies to a key. During a transfer, ``transferWatermarks`` applies instead.
    func evictionWatermark(_ id: KeyID) -> Stamp {
        let bucketWatermark = slots.watermark(id.bucket)
        guard let cacheWatermark = watermarks[id.cache.value] else { return bucketWatermark }
        return min(bucketWatermark, cacheWatermark)
    }

    /// Raises all watermarks that cover a dropped entry. `hash` is the upper half of the key's hash.
    mutating func raiseWatermark(hash: UInt32, to stamp: Stamp, of cache: UInt16) {
        slots.raiseWatermark(StoredHash.bucket(of: hash), to: stamp)
        watermarks.raise(cache, to: stamp)
        transferWatermarks.raise(hash: hash, of: cache, to: stamp)
    }

    // MARK: Removing entries

    /// Why an entry is dropped.
    enum DropReason: Equatable {
        case evicted
        case expired
        /// The entry has expired, and was already removed from the timer wheel.
        case due
        /// The entry is a tombstone, and tombstones exceed their share of the limit.
        case collected
        case cleared
        case outdated
        /// The store no longer holds the entry's slot.
        case released
        /// A write replaced the entry, but was not stored itself.
        case discarded(RemovalCause)
    }

    /// Removes an entry and raises the eviction watermark to the entry's stamp. Use ``remove(_:_:)`` instead if the watermark must
    /// not change. ``ByteStore/discard(_:_:stamp:)`` is one such case.
    mutating func drop(_ handle: UInt32, _ reason: DropReason) {
        let entry = entries[handle]
        // If one of the value's tags was removed, ``latestKnownStamp(_:_:)`` already reports the next stamp after the value's own. Raise
        // the watermark to that stamp, so that dropping the entry does not lower the key's latest known stamp.
        let droppedStamp = isRemovedByTag(entry) ? entry.stamp.successor : entry.stamp
        raiseWatermark(hash: entry.hash, to: droppedStamp, of: entry.cache)
        switch reason {
        case .evicted:
            countEviction(from: entry.cache)
            if order.retention(of: entry.cache).keeps(entry), isReadable(entry, now: now) {
                countLoss(in: entry.cache)
            }
        case .expired, .due:
            counts.expiries += 1
        case .collected:
            counts.collectedTombstones += 1
        case .cleared, .discarded, .outdated, .released:
            break
        }
        remove(handle, reason)
    }

    mutating func countEviction(from cache: UInt16) {
        counts.evictions += 1
        shared.caches.pointee.counts(cache, shard: number)?.pointee.addEviction()
    }

    /// Unlinks an entry from all data structures and frees its memory. Every entry leaves the shard through this method, unless it is
    /// overwritten, so no removal goes unrecorded.
    mutating func remove(_ handle: UInt32, _ reason: DropReason) {
        let entry = entries[handle]
        if let removalCause = cause(of: entry, reason) {
            recordRemoval(of: entry, removalCause)
        }
        let hash = entry.hash
        let chunk = entry.chunk
        let state = entry.state
        account(entry, sign: -1)
        if state.expires, reason != .due {
            wheel.remove(handle, entries)
        }
        if state.isTombstone {
            tombstones.remove(handle, entries)
        } else {
            order.removed(handle, entries)
        }
        var isSparse = false
        seqLock.write { isSparse = index.remove(hash, handle) }
        freeChunks(chunk, isChain: state.isChain)
        freeEntry(handle)
        if isSparse {
            index.shrink(hash, &slab, seqLock)
        }
    }

    /// Adds an entry to the usage counters if `sign` is 1, or subtracts it if `sign` is -1.
    mutating func account(_ entry: EntryRef, sign: Int) {
        let bytes = sign &* charge(entry)
        let isTombstone = entry.state.isTombstone
        counts.entries &+= sign
        if isTombstone {
            counts.tombstones &+= sign
            shared.budget.pointee.tombstoneBytes.wrappingAdd(bytes, ordering: .relaxed)
        }
        shared.caches.pointee.counts(entry.cache, shard: number)?.pointee.add(bytes: bytes, isTombstone: isTombstone, sign: sign)
        accountReserved(entry, sign: sign)
    }

    func charge(_ entry: EntryRef) -> Int {
        entry.charge(entries.base)
    }

    // MARK: Slots

    /// Removes a slot's entries and resets its watermarks, which would otherwise reject entries if the slot returned to this peer. The lock
    /// is held throughout, so that no caller sees a half-released slot. This takes O(entries in the slot and its neighbours).
    mutating func releaseSlot(_ slot: Int) {
        discardEntries(slot) { _ in true }
        slots.release(slot)
    }

    /// Removes the matching caches' entries from a slot without raising any watermarks.
    mutating func discardEntries(_ slot: Int, keepsTombstones: Bool = false, where shouldRemove: (UInt16) -> Bool) {
        var cursor: UInt32? = StoredHash.first(inSlot: slot)
        while let start = cursor {
            cursor = index.withHandles(ofSlot: slot, from: start) { handles in
                for handle in handles where shouldRemove(entries[handle].cache) {
                    if keepsTombstones, entries[handle].state.isTombstone {
                        continue
                    }
                    remove(handle, .released)
                }
            }
        }
        transferWatermarks.end(slot, where: shouldRemove)
        publishAge()
    }

    /// Returns whether a slot has no entries and no watermarks. The search stops at the first index block that has an entry of the slot.
    func isEmpty(_ slot: Int) -> Bool {
        guard slots.hasNoWatermark(slot) else { return false }
        var cursor: UInt32? = StoredHash.first(inSlot: slot)
        var isEmpty = true
        while isEmpty, let start = cursor {
            cursor = index.withHandles(ofSlot: slot, from: start) { isEmpty = $0.isEmpty }
        }
        return isEmpty
    }
}
