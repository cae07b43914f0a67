internal import PeerCacheCore

/// The eviction watermarks that apply during a transfer, while this peer receives one cache's entries for a slot from another peer.
///
/// Dropping an entry raises the slot's own watermarks. During a transfer, they would then reject older entries that have yet to arrive. So
/// an incoming entry is checked only against the sending peer's watermarks and against earlier drops of the same key. The slot's own
/// watermarks keep rising, and apply again after the transfer.
struct TransferWatermarks: Sendable {
    private struct Transfer {
        let cache: UInt16
        /// The watermark of each bucket. The array is empty while all of them are zero.
        var stamps: [Stamp] = []
        /// The keys that were dropped during the transfer. Each key is identified by the upper half of its hash.
        var dropped: [(hash: UInt32, stamp: Stamp)] = []

        func watermark(_ bucket: BucketIndex) -> Stamp {
            stamps.isEmpty ? .zero : stamps[bucket.index % BucketIndex.perSlot]
        }

        /// Returns the bucket's watermark, or the highest stamp of a matching dropped key if that is higher.
        func watermark(_ bucket: BucketIndex, includingDropped isIncluded: (_ hash: UInt32) -> Bool) -> Stamp {
            var highest = watermark(bucket)
            for key in dropped where isIncluded(key.hash) {
                highest = max(highest, key.stamp)
            }
            return highest
        }

        mutating func raise(_ bucket: BucketIndex, to stamp: Stamp) {
            guard stamp > watermark(bucket) else { return }
            if stamps.isEmpty {
                stamps = [Stamp](repeating: .zero, count: BucketIndex.perSlot)
            }
            stamps[bucket.index % BucketIndex.perSlot] = stamp
        }
    }

    /// The maximum number of dropped keys that are remembered per slot and cache. When the list overflows, the key with the lowest stamp is
    /// forgotten, and the watermark of its whole bucket is raised instead.
    private static let droppedMax = 16
    private var slots: [Int: [Transfer]] = [:]  // The dictionary is never iterated.

    /// Begins a transfer for each cache, unless one is already in progress.
    mutating func begin(_ slot: Int, _ caches: [UInt16]) {
        guard !caches.isEmpty else { return }
        guard slots[slot] != nil else {
            slots[slot] = caches.map { Transfer(cache: $0) }
            return
        }
        for cache in caches where position(of: cache, in: slot) == nil {
            slots[slot]?.append(Transfer(cache: cache))
        }
    }

    mutating func end(_ slot: Int, where shouldRemove: (UInt16) -> Bool) {
        guard !slots.isEmpty, let position = slots.index(forKey: slot) else { return }
        if slots.values[position].allSatisfy({ shouldRemove($0.cache) }) {
            slots.remove(at: position)
        } else {
            slots.values[position].removeAll { shouldRemove($0.cache) }
        }
    }

    /// Returns the watermark of a key, or `nil` if its cache is not being transferred into the slot.
    func watermark(_ id: KeyID) -> Stamp? {
        slots.isEmpty ? nil : watermarkDuringTransfer(id)
    }

    private func watermarkDuringTransfer(_ id: KeyID) -> Stamp? {
        guard let transfer = slots[id.slot.index]?.first(where: { $0.cache == id.cache.value }) else { return nil }
        return transfer.watermark(id.bucket, includingDropped: { $0 == id.storedHash })
    }

    /// Calls `body` for each cache that is being transferred. It passes the highest watermark of any of the cache's keys in the bucket.
    func visit(_ bucket: BucketIndex, _ body: (_ cache: UInt16, _ stamp: Stamp) -> Void) {
        for transfer in slots[bucket.slot] ?? [] {
            let stamp = transfer.watermark(bucket, includingDropped: { StoredHash.bucket(of: $0) == bucket })
            body(transfer.cache, stamp)
        }
    }

    /// - Parameter watermark: Returns the sending peer's watermark for a cache.
    mutating func raise(_ bucket: BucketIndex, to watermark: (_ cache: UInt16) -> Stamp) {
        guard let position = slots.index(forKey: bucket.slot) else { return }
        for index in slots.values[position].indices {
            let stamp = watermark(slots.values[position][index].cache)
            slots.values[position][index].raise(bucket, to: stamp)
        }
    }

    /// Records that a key was dropped. This does nothing unless the key's cache is being transferred into its slot.
    mutating func raise(hash: UInt32, of cache: UInt16, to stamp: Stamp) {
        if slots.isEmpty {
            return
        }
        let slot = StoredHash.bucket(of: hash).slot
        guard let index = position(of: cache, in: slot), var transfer = slots[slot]?[index] else { return }

        // The list is sorted from the highest stamp to the lowest.
        let higherStamps = transfer.dropped.count { $0.stamp > stamp }
        transfer.dropped.insert((hash, stamp), at: higherStamps)
        if transfer.dropped.count > Self.droppedMax {
            let oldest = transfer.dropped.removeLast()
            transfer.raise(StoredHash.bucket(of: oldest.hash), to: oldest.stamp)
        }
        slots[slot]?[index] = transfer
    }

    private func position(of cache: UInt16, in slot: Int) -> Int? {
        slots[slot]?.firstIndex { $0.cache == cache }
    }
}
