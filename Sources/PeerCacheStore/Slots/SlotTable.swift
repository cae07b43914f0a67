internal import CPeerCacheXXHash
internal import PeerCacheCore

/// Tracks which of a shard's slots the store holds, and each bucket's *eviction watermark*. The watermark is the highest stamp dropped from
/// the bucket. The store rejects older incoming entries, because it may already have dropped a newer write of the same key.
///
/// A slot has 8 buckets. In stores below 8 MiB, neighbouring buckets share a watermark, because the table would not fit otherwise. A 1 MiB
/// store has one watermark per slot. Sharing can only make a watermark higher, so it may cause a miss but never a stale hit.
struct SlotTable: ~Copyable {
    private static let slotsPerWord = 64
    /// A slot has 2^3 buckets.
    private static let bucketBits = 3

    let slots: Range<Int>
    /// Each slot has `1 << watermarkBits` watermarks, which is 1, 2, 4 or 8.
    private let watermarkBits: Int
    /// One bit for each slot, which is set if the store holds the slot.
    private let storedBits: UnsafeMutablePointer<UInt64>
    /// The two parts of each watermark's stamp. They are in separate arrays, so that they need no padding.
    private let clocks: UnsafeMutablePointer<ClockReading>
    private let origins: UnsafeMutablePointer<UInt32>

    /// - Parameters:
    ///   - slots: A subrange of `0..<16_384` whose length is a multiple of 64.
    ///   - watermarksPerSlot: The number of watermarks per slot, which is 1, 2, 4 or 8.
    ///   - table: Points to ``tableBytes(slots:watermarksPerSlot:)`` zeroed bytes that outlive this value.
    init(slots: Range<Int>, watermarksPerSlot: Int, table: UnsafeMutableRawPointer) {
        self.slots = slots
        watermarkBits = watermarksPerSlot.trailingZeroBitCount
        let watermarkCount = slots.count * watermarksPerSlot
        let wordCount = slots.count / Self.slotsPerWord
        clocks = table.bindMemory(to: ClockReading.self, capacity: watermarkCount)
        storedBits = UnsafeMutableRawPointer(clocks + watermarkCount).bindMemory(to: UInt64.self, capacity: wordCount)
        origins = UnsafeMutableRawPointer(storedBits + wordCount).bindMemory(to: UInt32.self, capacity: watermarkCount)
    }

    static func tableBytes(slots: Int, watermarksPerSlot: Int) -> Int {
        let stampBytes = MemoryLayout<ClockReading>.size + MemoryLayout<UInt32>.size
        let bitmapBytes = slots / UInt8.bitWidth
        return slots * watermarksPerSlot * stampBytes + bitmapBytes
    }

    // MARK: Stored slots

    private var wordCount: Int { slots.count / Self.slotsPerWord }

    /// Returns the position of the word that has the slot's bit.
    private func word(of slot: Int) -> Int {
        (slot - slots.lowerBound) / Self.slotsPerWord
    }

    /// Returns a word in which only the slot's bit is set.
    private func mask(of slot: Int) -> UInt64 {
        1 << UInt64(slot & (Self.slotsPerWord - 1))
    }

    func isStored(_ slot: Int) -> Bool {
        guard slots.contains(slot) else { return false }
        return (storedBits[word(of: slot)] & mask(of: slot)) != 0
    }

    mutating func adopt(_ slot: Int) {
        guard slots.contains(slot), !isStored(slot) else { return }
        let word = word(of: slot)
        storedBits[word] = storedBits[word] | mask(of: slot)  // Swift 6.3.1 fails on `|=` under Thread Sanitizer.
    }

    mutating func adoptAllSlots() {
        for word in 0..<wordCount {
            storedBits[word] = .max
        }
    }

    /// Releases a slot and resets its watermarks. The caller must already have removed its entries.
    mutating func release(_ slot: Int) {
        guard isStored(slot) else { return }
        let word = word(of: slot)
        storedBits[word] = storedBits[word] & ~mask(of: slot)
        for position in firstWatermark(of: slot)..<firstWatermark(of: slot + 1) {
            clocks[position] = .zero
            origins[position] = 0
        }
    }

    var storedCount: Int { (0..<wordCount).reduce(0) { $0 + storedBits[$1].nonzeroBitCount } }

    // MARK: Watermarks

    private func firstWatermark(of slot: Int) -> Int {
        (slot - slots.lowerBound) << watermarkBits
    }

    private func watermarkPosition(_ bucket: BucketIndex) -> Int? {
        guard bucket.index >= 0, isStored(bucket.slot) else { return nil }
        let positionInStore = bucket.index >> (Self.bucketBits - watermarkBits)
        let shardStart = slots.lowerBound << watermarkBits
        return positionInStore - shardStart
    }

    /// Returns a bucket's watermark, or ``Stamp/zero`` if its slot is not stored.
    func watermark(_ bucket: BucketIndex) -> Stamp {
        guard let position = watermarkPosition(bucket) else { return .zero }
        return Stamp(clock: clocks[position], origin: origins[position])
    }

    func prefetchWatermark(_ bucket: BucketIndex) {
        guard let position = watermarkPosition(bucket) else { return }
        peercache_prefetch(clocks + position)
        peercache_prefetch(origins + position)
    }

    func hasNoWatermark(_ slot: Int) -> Bool {
        guard isStored(slot) else { return true }
        var position = firstWatermark(of: slot)
        let end = firstWatermark(of: slot + 1)
        // Use a plain loop, because callers check all 16,384 slots, and a closure would take seconds in a debug build.
        while position < end, clocks[position] == .zero, origins[position] == 0 {
            position += 1
        }
        return position == end
    }

    /// Raises a bucket's watermark. This does nothing if the watermark is already at least `stamp`, or if the slot is not stored.
    mutating func raiseWatermark(_ bucket: BucketIndex, to stamp: Stamp) {
        guard let position = watermarkPosition(bucket) else { return }
        guard stamp > Stamp(clock: clocks[position], origin: origins[position]) else { return }
        clocks[position] = stamp.clock
        origins[position] = stamp.origin
    }
}
