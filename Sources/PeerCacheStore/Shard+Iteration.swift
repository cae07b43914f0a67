internal import PeerCacheCore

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
        let last = UInt32(truncatingIfNeeded: bucket.index) << 15 | 0x7FFF
        var start: UInt32? = last & ~0x7FFF
        while let from = start, from <= last {
            start = index.withHandles(ofSlot: bucket.slot, from: from) { handles in
                var part = UnsafeMutableBufferPointer(rebasing: handles[..<dropUnreadable(handles, now: now)])
                part.sort { entries[$0].hash < entries[$1].hash }
                for handle in part where entries[handle].hash <= last {
                    let entry = entries[handle]
                    if !entry.info.isTombstone, Int(entry.contentBytes) > valueBytesMax() {
                        body(entry.id, key(entry), infoWithVersion(entry), nil)
                    } else {
                        visit(entry, body)
                    }
                }
            }
        }
        return slots.watermark(bucket)
    }

    private func visit(_ entry: EntryRef, _ body: (KeyID, UnsafeRawBufferPointer, EntryInfo, UnsafeRawBufferPointer?) -> Void) {
        if let content = contiguousContent(entry) {
            return body(entry.id, key(entry), entry.info, content)
        }
        withUnsafeTemporaryAllocation(byteCount: Int(entry.contentBytes), alignment: 16) { buffer in
            if let start = buffer.baseAddress {
                copyContent(entry, 0..<buffer.count, to: start)
            }
            body(entry.id, key(entry), entry.info, UnsafeRawBufferPointer(buffer))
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
