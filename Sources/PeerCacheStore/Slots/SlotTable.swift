internal import CPeerCacheXXHash
internal import PeerCacheCore

/// Tracks which of a shard's slots the store holds, and each bucket's *eviction watermark*. The watermark is the highest stamp dropped from
/// the bucket. The store rejects older incoming entries, because it may already have dropped a newer write of the same key.
///
/// A slot has 8 buckets. In stores below 8 MiB, neighbouring buckets share a watermark, because the table would not fit otherwise. A 1 MiB
/// store has one watermark per slot. Sharing can only make a watermark higher, so it may cause a miss but never a stale hit.
struct SlotTable: ~Copyable {
    let slots: Range<Int>
    /// Each slot has `1 << watermarkBits` watermarks, which is 1, 2, 4 or 8.
    private let watermarkBits: Int
    private let storedBits: UnsafeMutablePointer<UInt64>
    private let clocks: UnsafeMutablePointer<UInt64>
    private let origins: UnsafeMutablePointer<UInt32>

    /// - Parameters:
    ///   - slots: A subrange of `0..<16_384` whose length is a multiple of 64.
    ///   - watermarksPerSlot: The number of watermarks per slot, which is 1, 2, 4 or 8.
    ///   - table: Points to ``tableBytes(slots:watermarksPerSlot:)`` zeroed bytes that outlive this value.
    init(slots: Range<Int>, watermarksPerSlot: Int, table: UnsafeMutableRawPointer) {
        self.slots = slots
        watermarkBits = watermarksPerSlot.trailingZeroBitCount
        let watermarkCount = slots.count * watermarksPerSlot
        clocks = table.bindMemory(to: UInt64.self, capacity: watermarkCount)
        storedBits = (table + watermarkCount * 8).bindMemory(to: UInt64.self, capacity: slots.count / 64)
        origins = (table + watermarkCount * 8 + slots.count / 8).bindMemory(to: UInt32.self, capacity: watermarkCount)
    }

    static func tableBytes(slots: Int, watermarksPerSlot: Int) -> Int {
        slots * watermarksPerSlot * 12 + slots / 8
    }

    // MARK: Stored slots

    @inline(__always)
    func isStored(_ slot: Int) -> Bool {
        let local = slot - slots.lowerBound
        return local >= 0 && local < slots.count && storedBits[local >> 6] >> UInt64(local & 63) & 1 == 1
    }

    mutating func adopt(_ slot: Int) {
        guard slots.contains(slot), !isStored(slot) else { return }
        let word = (slot - slots.lowerBound) >> 6
        storedBits[word] = storedBits[word] | 1 << UInt64(slot & 63)  // Swift 6.3.1 fails on `|=` under Thread Sanitizer.
    }

    mutating func adoptAllSlots() {
        for word in 0..<slots.count / 64 {
            storedBits[word] = .max
        }
    }

    /// Releases a slot and resets its watermarks. The caller must already have removed its entries.
    mutating func release(_ slot: Int) {
        guard isStored(slot) else { return }
        let word = (slot - slots.lowerBound) >> 6
        storedBits[word] = storedBits[word] & ~(1 << UInt64(slot & 63))
        let first = (slot - slots.lowerBound) << watermarkBits
        for position in first..<first + (1 << watermarkBits) {
            clocks[position] = 0
            origins[position] = 0
        }
    }

    var storedCount: Int { (0..<slots.count / 64).reduce(0) { $0 + storedBits[$1].nonzeroBitCount } }

    // MARK: Watermarks

    private func watermarkPosition(_ bucket: BucketIndex) -> Int? {
        guard bucket.index >= 0, isStored(bucket.slot) else { return nil }
        return (bucket.index >> (3 - watermarkBits)) - (slots.lowerBound << watermarkBits)
    }

    /// Returns a bucket's watermark, or ``Stamp/zero`` if its slot is not stored.
    func watermark(_ bucket: BucketIndex) -> Stamp {
        guard let position = watermarkPosition(bucket) else { return .zero }
        return Stamp(clock: clocks[position], origin: origins[position])
    }

    @inline(__always)
    func prefetchWatermark(_ bucket: BucketIndex) {
        guard let position = watermarkPosition(bucket) else { return }
        peercache_prefetch(clocks + position)
        peercache_prefetch(origins + position)
    }

    func hasNoWatermark(_ slot: Int) -> Bool {
        guard isStored(slot) else { return true }
        var position = (slot - slots.lowerBound) << watermarkBits
        let end = position + (1 << watermarkBits)
        // Use a plain loop, because callers check all 16,384 slots, and a closure would take seconds in a debug build.
        while position < end, clocks[position] == 0, origins[position] == 0 {
            position += 1
        }
        return position == end
    }

    /// Raises a bucket's watermark. This does nothing if the watermark is already at least `stamp`, or if the slot is not stored.
    mutating func raiseWatermark(_ bucket: BucketIndex, to stamp: Stamp) {
        guard let position = watermarkPosition(bucket), stamp > Stamp(clock: clocks[position], origin: origins[position]) else { return }
        clocks[position] = stamp.clock
        origins[position] = stamp.origin
    }
}
