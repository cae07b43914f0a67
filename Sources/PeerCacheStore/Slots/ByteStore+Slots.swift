package import PeerCacheCore

/// Adopts and releases slots as ownership changes, and gives access to their eviction watermarks.
extension ByteStore {
    /// Makes a slot writable and sets its watermarks to ``Stamp/zero``, in O(1). Does nothing if the store already holds the slot.
    package func adopt(_ slot: Slot) {
        shard(ofSlot: slot.index)?.pointee.withLock { $0.slots.adopt(slot.index) }
    }

    /// Adopts every slot (see ``adopt(_:)``). Call this when the peer owns all slots and has no data to receive from other peers.
    package func adoptAllSlots() {
        for number in 0..<shardCount {
            lockedShards[number].withLock { $0.slots.adoptAllSlots() }
        }
    }

    /// Makes a slot writable so that it can receive entries of `caches` from another peer. This takes O(caches). These caches use
    /// ``TransferWatermarks`` instead of the slot's watermarks until you call ``endTransfer(_:where:)`` or ``release(_:keepsTombstones:where:)``.
    package func beginTransfer(_ slot: Slot, _ caches: [CacheIndex]) {
        shard(ofSlot: slot.index)?.pointee.withLock { shard in
            shard.slots.adopt(slot.index)
            shard.transferWatermarks.begin(slot.index, caches.map(\.value))
        }
    }

    /// Ends a slot's transfer for the caches that match `isSettled`. Those caches then use the slot's own watermarks again.
    package func endTransfer(_ slot: Slot, where isSettled: (CacheIndex) -> Bool) {
        shard(ofSlot: slot.index)?.pointee.withLock { shard in
            shard.transferWatermarks.end(slot.index) { cache in isSettled(CacheIndex(cache)) }
        }
    }

    /// Releases a slot, and removes its entries and watermarks. This takes O(entries in the slot) and holds the shard's lock throughout.
    package func release(_ slot: Slot) {
        shard(ofSlot: slot.index)?.pointee.withLock { $0.releaseSlot(slot.index) }
    }

    /// Removes the entries of the matching caches from a slot. The store keeps the slot itself. Watermarks are not raised, because this
    /// peer no longer serves the removed entries. This takes O(entries in the slot) and holds the shard's lock throughout.
    package func release(_ slot: Slot, keepsTombstones: Bool = false, where shouldRemove: (CacheIndex) -> Bool) {
        shard(ofSlot: slot.index)?.pointee.withLock { shard in
            shard.discardEntries(slot.index, keepsTombstones: keepsTombstones) { cache in shouldRemove(CacheIndex(cache)) }
        }
    }

    /// Returns whether the store currently holds the slot, in O(1).
    package func isStored(_ slot: Slot) -> Bool {
        shard(ofSlot: slot.index)?.pointee.withLock { $0.slots.isStored(slot.index) } ?? false
    }

    /// Returns `true` if a slot has nothing to transfer, because it has no entries and no watermarks. A slot that is not stored counts as
    /// empty. The cost depends on how many entries of other slots lie next to this slot in the index.
    package func isEmpty(_ slot: Slot) -> Bool {
        shard(ofSlot: slot.index)?.pointee.withLock { $0.isEmpty(slot.index) } ?? true
    }

    /// Raises a bucket's eviction watermark in O(1), without dropping any entries. The watermark is unchanged if it is already at least
    /// `stamp`, or if the slot is not stored. In stores below 8 MiB, neighbouring buckets of a slot share one watermark.
    /// - Parameter cacheWatermark: Some caches also have their own watermark. This returns its new stamp, which defaults to `stamp`.
    package func raiseWatermark(of bucket: BucketIndex, to stamp: Stamp, cacheWatermark: ((CacheIndex) -> Stamp)? = nil) {
        func watermark(ofCache cache: UInt16) -> Stamp {
            cacheWatermark?(CacheIndex(cache)) ?? stamp
        }
        shard(ofSlot: bucket.slot)?.pointee.withLock { shard in
            shard.slots.raiseWatermark(bucket, to: stamp)
            shard.transferWatermarks.raise(bucket, to: watermark(ofCache:))
            shard.watermarks.raiseAll(to: watermark(ofCache:))
        }
    }

    /// Raises the watermarks as if the store had dropped an entry with this key and stamp.
    package func raiseWatermark(for id: KeyID, to stamp: Stamp) {
        shard(of: id).pointee.withLock { $0.raiseWatermark(hash: id.storedHash, to: stamp, of: id.cache.value) }
    }

    /// Returns a bucket's eviction watermark in O(1), or ``Stamp/zero`` if the store does not hold the slot.
    package func watermark(of bucket: BucketIndex) -> Stamp {
        shard(ofSlot: bucket.slot)?.pointee.withLock { $0.slots.watermark(bucket) } ?? .zero
    }
}
