internal import PeerCacheCore

/// Walks through the entries of a bucket, for transfers and for comparisons between replicas.
extension Shard {
    /// Visits a bucket's entries in hash order, and returns the bucket's eviction watermark. Expired and cleared entries are dropped first.
    /// - Parameter body: Receives each entry's tags and value (``EntryInfo/split(_:)``), or `nil` if their size exceeds `valueBytesMax()`.
    /// - Complexity: O(entries in the bucket and its neighbours in the index).
    mutating func bucket(
        _ bucket: BucketIndex,
        now: Tick,
        valueBytesMax: () -> Int,
        _ body: (KeyID, UnsafeRawBufferPointer, EntryInfo, UnsafeRawBufferPointer?) -> Void
    ) -> Stamp {
        // The last stored hash of the bucket. The first one of the next bucket would not fit into 32 bits if this is the last bucket.
        let last = UInt32(truncatingIfNeeded: StoredHash.first(inBucket: bucket.index + 1) - 1)
        var cursor: UInt32? = UInt32(truncatingIfNeeded: StoredHash.first(inBucket: bucket.index))
        while let start = cursor, start <= last {
            cursor = index.withHandles(ofSlot: bucket.slot, from: start) { handles in
                let readableCount = dropUnreadable(handles, now: now)
                var readable = UnsafeMutableBufferPointer(rebasing: handles[..<readableCount])
                readable.sort { entries[$0].hash < entries[$1].hash }
                for handle in readable where entries[handle].hash <= last {
                    visit(entries[handle], valueBytesMax: valueBytesMax, body)
                }
            }
        }
        return slots.watermark(bucket)
    }

    /// Returns the buckets of a slot that have entries or a watermark.
    func occupiedBuckets(of slot: Int) -> SlotBuckets {
        var occupied = SlotBuckets()
        var cursor: UInt32? = StoredHash.first(inSlot: slot)
        while let start = cursor {
            cursor = index.withHandles(ofSlot: slot, from: start) { handles in
                for handle in handles {
                    occupied.insert(StoredHash.bucket(of: entries[handle].hash))
                }
            }
        }
        guard !slots.hasNoWatermark(slot) else { return occupied }
        for position in 0..<BucketIndex.perSlot {
            if let bucket = BucketIndex(index: slot * BucketIndex.perSlot + position), slots.watermark(bucket) > .zero {
                occupied.insert(bucket)
            }
        }
        return occupied
    }

    private func visit(
        _ entry: EntryRef,
        valueBytesMax: () -> Int,
        _ body: (KeyID, UnsafeRawBufferPointer, EntryInfo, UnsafeRawBufferPointer?) -> Void
    ) {
        let contentBytes = Int(entry.contentBytes)
        if !entry.info.isTombstone, contentBytes > valueBytesMax() {
            body(entry.id, key(entry), infoWithVersion(entry), nil)
            return
        }
        withContent(of: entry, in: 0..<contentBytes) { content in
            body(entry.id, key(entry), entry.info, content)
        }
    }

    /// Drops the expired and cleared entries among `handles`, moves the remaining handles to the front, and returns their number.
    private mutating func dropUnreadable(_ handles: UnsafeMutableBufferPointer<UInt32>, now: Tick) -> Int {
        var retained = 0
        for handle in handles {
            let hasExpired = entries[handle].isExpired(at: now)
            if hasExpired || isCleared(entries[handle]) {
                drop(handle, hasExpired ? .expired : .cleared)
            } else {
                handles[retained] = handle
                retained += 1
            }
        }
        if retained < handles.count {
            publishAge()
        }
        return retained
    }
}
