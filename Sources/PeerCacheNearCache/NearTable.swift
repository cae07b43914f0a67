internal import CPeerCacheXXHash
internal import PeerCacheCore
internal import Synchronization

/// The hash index and the records of one shard, in a single allocation. All words are atomic, because readers race with the writer. To
/// grow, a shard builds a new table and frees the old table once no reader can see it.
///
/// The allocation has five parts: a header with the slot count, the records, the index, the deadlines and the reference bits. The index
/// uses linear probing and is at most half full, so there are two slots for each record.
struct NearTable {
    typealias Words = UnsafeMutablePointer<Atomic<UInt64>>

    /// A lookup examines at most this many slots, so that colliding keys cannot slow down other keys. If all of these slots are occupied,
    /// an insertion replaces an existing record.
    static let probesMax = 64
    static let slotsMin = 32
    private static let headerBytes = 64
    private static let recordBytes = 64
    private static let cacheLineBytes = 64
    private static let slotBytes = 8
    private static let deadlineBytes = 8

    /// One word of the index. The upper half is a *tag*, which is the lower half of the key's hash. The lower half is the record's
    /// `position + 1`, so that an empty slot is zero.
    private struct IndexSlot: Equatable {
        private static let tagShift: UInt64 = 32

        let bits: UInt64

        init(bits: UInt64) {
            self.bits = bits
        }

        init(tag: UInt32, position: Int) {
            bits = (UInt64(tag) &<< Self.tagShift) | UInt64(truncatingIfNeeded: position + 1)
        }

        static var empty: IndexSlot { IndexSlot(bits: 0) }

        var isEmpty: Bool { bits == 0 }
        var tag: UInt32 { UInt32(truncatingIfNeeded: bits &>> Self.tagShift) }
        var position: Int { Int(UInt32(truncatingIfNeeded: bits)) &- 1 }
    }

    let base: UnsafeMutableRawPointer

    init(at base: UnsafeMutableRawPointer) {
        self.base = base
    }

    /// - Parameter slotCount: A power of two that is at least ``slotsMin``.
    init(slotCount: Int) {
        let records = slotCount / 2
        let bytesPerRecord = Self.recordBytes + Self.deadlineBytes + MemoryLayout<UInt8>.size
        let bytes = Self.headerBytes + records * bytesPerRecord + slotCount * Self.slotBytes
        base = .allocate(byteCount: bytes, alignment: 64)
        // Zeroed memory is a valid representation of atomics with the value zero.
        base.initializeMemory(as: UInt8.self, repeating: 0, count: bytes)
        base.storeBytes(of: slotCount, as: Int.self)
    }

    func deallocate() {
        base.deallocate()
    }

    var slotCount: Int { base.load(as: Int.self) }

    /// Wraps an index around at the end of the slots.
    var mask: Int { slotCount &- 1 }

    var recordsMax: Int { slotCount / 2 }

    /// Returns the words of a record. Records come first in the table, so that each is aligned to a cache line.
    func record(_ position: Int) -> Words {
        let offset = Self.headerBytes &+ position &* Self.recordBytes
        return (base + offset).assumingMemoryBound(to: Atomic<UInt64>.self)
    }

    // The offsets count each record's bytes as half a record per slot, which saves a division on every lookup.
    private var slotsOffset: Int { Self.headerBytes &+ slotCount &* (Self.recordBytes / 2) }
    private var deadlinesOffset: Int { slotsOffset &+ slotCount &* Self.slotBytes }
    private var referenceBitsOffset: Int { deadlinesOffset &+ slotCount &* (Self.deadlineBytes / 2) }

    var slots: Words { (base + slotsOffset).assumingMemoryBound(to: Atomic<UInt64>.self) }

    /// The ``NearRecord/deadline`` of each record. Only the holder of the shard's lock accesses these.
    private var deadlines: UnsafeMutablePointer<MonotonicTime> { (base + deadlinesOffset).assumingMemoryBound(to: MonotonicTime.self) }

    /// The reference bits for CLOCK eviction. A hit sets a bit, and the eviction scan clears it. Readers write these bits, so they are kept
    /// outside the records. If a reader sets a bit while a writer moves the record, the hit may be lost or credited to another record.
    var referenceBits: UnsafeMutablePointer<Atomic<UInt8>> {
        (base + referenceBitsOffset).assumingMemoryBound(to: Atomic<UInt8>.self)
    }

    /// Returns a copy of a record. The caller must hold the shard's lock.
    func copy(_ position: Int) -> NearRecord {
        NearRecord(record(position), deadline: deadlines[position])
    }

    /// The caller must hold the shard's lock. Readers need not retry, because only one word changes.
    func setLifetime(_ lifetime: NearRecord.Lifetime, at position: Int) {
        record(position)[NearRecord.Word.lifetime].store(lifetime.bits, ordering: .relaxed)
    }

    func put(_ record: NearRecord, at position: Int, referenceBit: UInt8 = 0) {
        let words = self.record(position)
        for index in 0..<NearRecord.wordCount {
            words[index].store(record.words[index], ordering: .relaxed)
        }
        deadlines[position] = record.deadline
        referenceBits[position].store(referenceBit, ordering: .relaxed)
    }

    // MARK: Looking up

    /// The words of a record that a hit needs.
    struct Match {
        var position: Int
        var object: UInt64
        var lifetime: NearRecord.Lifetime
        var clock: ClockReading
        var referenceBit: UnsafeMutablePointer<Atomic<UInt8>>
    }

    enum LookupResult {
        case found(Match)
        case missing
        /// A writer changed the table during the lookup.
        case interrupted
    }

    /// - Parameter isUnchanged: Returns whether the table is unchanged since the lookup began. Always `true` if the caller holds the lock.
    func find(hash: UInt64, cache: UInt16, key: UnsafeRawBufferPointer, isUnchanged: () -> Bool) -> LookupResult {
        typealias Word = NearRecord.Word
        let tag = UInt32(truncatingIfNeeded: hash)
        let mask = mask
        let slots = slots
        let packedKey = PackedKey(cache: cache, key: key)

        var index = Int(tag) & mask
        for _ in 0..<Self.probesMax {
            let slot = IndexSlot(bits: slots[index].load(ordering: .relaxed))
            if slot.isEmpty {
                break
            }
            index = (index &+ 1) & mask
            guard slot.tag == tag else { continue }

            // The position is within bounds even in a stale slot, because slots only ever refer to records of this table.
            let position = slot.position
            let words = record(position)
            guard words[Word.hash].load(ordering: .relaxed) == hash else { continue }
            let object = words[Word.object].load(ordering: .relaxed)
            let lifetime = NearRecord.Lifetime(bits: words[Word.lifetime].load(ordering: .relaxed))
            let clock = ClockReading(rawValue: words[Word.clock].load(ordering: .relaxed))
            let storedKey = PackedKey.Words(
                header: words[Word.keyHeader].load(ordering: .relaxed),
                first: words[Word.keyFirst].load(ordering: .relaxed),
                second: words[Word.keySecond].load(ordering: .relaxed)
            )

            // Check that no writer interfered before following the pointer to the key.
            guard isUnchanged() else { return .interrupted }
            if packedKey.isEqual(to: storedKey) {
                let referenceBit = referenceBits + position
                return .found(Match(position: position, object: object, lifetime: lifetime, clock: clock, referenceBit: referenceBit))
            }
        }
        return isUnchanged() ? .missing : .interrupted
    }

    /// Returns the position of any record that has this hash and is older than `stamp`. The caller must hold the shard's lock.
    func find(hash: UInt64, below stamp: Stamp) -> Int? {
        let tag = UInt32(truncatingIfNeeded: hash)
        var index = home(of: tag)
        for _ in 0..<Self.probesMax {
            let slot = slot(at: index)
            if slot.isEmpty {
                return nil
            }
            if slot.tag == tag {
                let record = copy(slot.position)
                if record.hash == hash, record.stamp < stamp {
                    return slot.position
                }
            }
            index = self.index(after: index)
        }
        return nil
    }

    // MARK: Prefetching

    func prefetchSlot(of hash: UInt64) {
        peercache_prefetch(slots + home(of: UInt32(truncatingIfNeeded: hash)))
    }

    /// This includes the deadline, which a read needs if it has to extend the entry.
    func prefetchRecord(of hash: UInt64) {
        guard let position = likelyPosition(of: hash) else { return }
        peercache_prefetch(record(position))
        peercache_prefetch(referenceBits + position)
        peercache_prefetch(deadlines + position)
    }

    /// This includes a key that is too long for its record. Either may have been freed, but prefetching an invalid address is harmless.
    func prefetchObject(of hash: UInt64) {
        guard let position = likelyPosition(of: hash) else { return }
        let address = record(position)[NearRecord.Word.object].load(ordering: .relaxed)
        guard let object = UnsafeRawPointer(bitPattern: UInt(address)) else { return }
        peercache_prefetch(object)
        peercache_prefetch(object + Self.cacheLineBytes)

        let header = record(position)[NearRecord.Word.keyHeader].load(ordering: .relaxed)
        let first = record(position)[NearRecord.Word.keyFirst].load(ordering: .relaxed)
        let key = PackedKey.Words(header: header, first: first, second: 0)
        if key.keyBytes > NearRecord.inlineKeyBytesMax, let address = key.keyAddress {
            peercache_prefetch(address)
        }
    }

    /// Returns the position of the first record with the key's tag, without reading any record.
    private func likelyPosition(of hash: UInt64) -> Int? {
        let tag = UInt32(truncatingIfNeeded: hash)
        var index = home(of: tag)
        for _ in 0..<Self.probesMax {
            let slot = slot(at: index)
            if slot.isEmpty {
                return nil
            }
            if slot.tag == tag {
                return slot.position
            }
            index = self.index(after: index)
        }
        return nil
    }

    // MARK: Changing the index

    /// Adds an index slot for a record. Returns `false` if the probe sequence has no free slot.
    func place(_ tag: UInt32, position: Int) -> Bool {
        var index = home(of: tag)
        for _ in 0..<Self.probesMax {
            if slot(at: index).isEmpty {
                setSlot(IndexSlot(tag: tag, position: position), at: index)
                return true
            }
            index = self.index(after: index)
        }
        return false
    }

    /// Updates a record's index slot after the record has moved to `newPosition`. If `newPosition` is `nil`, the slot is emptied.
    func redirect(_ tag: UInt32, from position: Int, to newPosition: Int?) {
        let wanted = IndexSlot(tag: tag, position: position)
        var index = home(of: tag)
        for _ in 0..<Self.probesMax {
            if slot(at: index) == wanted {
                if let newPosition {
                    setSlot(IndexSlot(tag: tag, position: newPosition), at: index)
                } else {
                    vacate(index)
                }
                return
            }
            index = self.index(after: index)
        }
    }

    /// Reassigns the last slot of a full probe sequence to `tag`. Returns the position of that slot's record, which the caller overwrites.
    func displace(_ tag: UInt32) -> Int {
        let last = (Int(tag) + Self.probesMax - 1) & mask
        let position = slot(at: last).position
        setSlot(IndexSlot(tag: tag, position: position), at: last)
        return position
    }

    /// Empties a slot by backward-shift deletion, so that the index needs no deletion markers (Knuth, TAOCP 6.4, algorithm R).
    private func vacate(_ first: Int) {
        var hole = first
        var next = first
        while true {
            next = index(after: next)
            let slot = slot(at: next)
            if slot.isEmpty {
                break
            }
            // A slot may move back into the hole only if that does not put it before the start of its probe sequence.
            let distanceFromHome = (next &- home(of: slot.tag)) & mask
            let distanceFromHole = (next &- hole) & mask
            guard distanceFromHome >= distanceFromHole else { continue }
            setSlot(slot, at: hole)
            hole = next
        }
        setSlot(.empty, at: hole)
    }

    /// Returns the index at which a tag's probe sequence starts.
    private func home(of tag: UInt32) -> Int {
        Int(tag) & mask
    }

    private func index(after index: Int) -> Int {
        (index + 1) & mask
    }

    private func slot(at index: Int) -> IndexSlot {
        IndexSlot(bits: slots[index].load(ordering: .relaxed))
    }

    private func setSlot(_ slot: IndexSlot, at index: Int) {
        slots[index].store(slot.bits, ordering: .relaxed)
    }
}
