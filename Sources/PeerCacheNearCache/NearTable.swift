internal import PeerCacheCore
internal import Synchronization

/// The hash index and the records of one shard, in a single allocation. All words are atomic, because readers race with the writer. To
/// grow, a shard builds a new table and frees the old table once no reader can see it.
///
/// The index uses linear probing and is at most half full. Each 8-byte slot holds a *tag*, which is the lower half of the key's hash, and
/// the record's `position + 1`. An empty slot is zero.
struct NearTable {
    typealias Words = UnsafeMutablePointer<Atomic<UInt64>>

    /// A lookup examines at most this many slots, so that colliding keys cannot slow down other keys. If all of these slots are occupied,
    /// an insertion replaces an existing record.
    static let probesMax = 64
    static let slotsMin = 32
    private static let headerBytes = 64

    let base: UnsafeMutableRawPointer

    @inline(__always)
    init(at base: UnsafeMutableRawPointer) {
        self.base = base
    }

    /// - Parameter slotCount: A power of two that is at least ``slotsMin``.
    init(slotCount: Int) {
        let records = slotCount / 2
        let bytes = Self.headerBytes + records * NearRecord.wordCount * 8 + slotCount * 8 + records * 8 + records
        base = .allocate(byteCount: bytes, alignment: 64)
        // Zeroed memory is a valid representation of atomics with the value zero.
        base.initializeMemory(as: UInt8.self, repeating: 0, count: bytes)
        base.storeBytes(of: slotCount, as: Int.self)
    }

    func deallocate() {
        base.deallocate()
    }

    @inline(__always)
    var slotCount: Int { base.load(as: Int.self) }

    @inline(__always)
    var mask: Int { slotCount &- 1 }

    @inline(__always)
    var recordsMax: Int { slotCount / 2 }

    /// Returns the words of a record. Records come first in the table, so that each is aligned to a cache line.
    @inline(__always)
    func record(_ position: Int) -> Words {
        (base + (Self.headerBytes &+ position &* (NearRecord.wordCount &* 8))).assumingMemoryBound(to: Atomic<UInt64>.self)
    }

    @inline(__always)
    var slots: Words {
        (base + (Self.headerBytes &+ slotCount &* (NearRecord.wordCount &* 4))).assumingMemoryBound(to: Atomic<UInt64>.self)
    }

    /// The ``NearRecord/deadline`` of each record. Only the holder of the shard's lock accesses these.
    private var deadlines: UnsafeMutablePointer<UInt64> {
        (base + (Self.headerBytes &+ slotCount &* (NearRecord.wordCount &* 4 &+ 8))).assumingMemoryBound(to: UInt64.self)
    }

    /// The reference bits for CLOCK eviction. A hit sets a bit, and the eviction scan clears it. Readers write these bits, so they are kept
    /// outside the records. If a reader sets a bit while a writer moves the record, the hit may be lost or credited to another record.
    @inline(__always)
    var referenceBits: UnsafeMutablePointer<Atomic<UInt8>> {
        (base + (Self.headerBytes &+ slotCount &* (NearRecord.wordCount &* 4 &+ 12))).assumingMemoryBound(to: Atomic<UInt8>.self)
    }

    /// Returns a copy of a record. The caller must hold the shard's lock.
    func copy(_ position: Int) -> NearRecord {
        NearRecord(record(position), deadline: deadlines[position])
    }

    /// Changes a record's expiry. The caller must hold the shard's lock. Readers need not retry, because only one word changes.
    func setExpiry(_ expires: UInt64, at position: Int) {
        let lifetime = record(position)[2].load(ordering: .relaxed)
        record(position)[2].store(lifetime & ~NearRecord.expiresMax | expires, ordering: .relaxed)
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

    enum LookupResult {
        /// The key was found. `lifetime` is the record's word 2, which has its epoch and expiry.
        case found(position: Int, object: UInt64, lifetime: UInt64, clock: UInt64, referenceBit: UnsafeMutablePointer<Atomic<UInt8>>)
        case missing
        /// A writer changed the table during the lookup.
        case interrupted
    }

    /// - Parameter isUnchanged: Returns whether the table is unchanged since the lookup began. Always `true` if the caller holds the lock.
    @inline(__always)
    func find(hash: UInt64, cache: UInt16, key: UnsafeRawBufferPointer, isUnchanged: () -> Bool) -> LookupResult {
        let tag = hash & 0xFFFF_FFFF
        let mask = mask
        let slots = slots
        let packedKey = NearRecord.PackedKey(cache: cache, key: key)
        var at = Int(truncatingIfNeeded: tag) & mask
        for _ in 0..<Self.probesMax {
            let slot = slots[at].load(ordering: .relaxed)
            if slot == 0 {
                break
            }
            if slot >> 32 == tag {
                // The position is within bounds even in a stale slot, because slots only ever refer to records of this table.
                let position = Int(truncatingIfNeeded: slot & 0xFFFF_FFFF) &- 1
                let words = record(position)
                if words[0].load(ordering: .relaxed) == hash {
                    let object = words[1].load(ordering: .relaxed)
                    let lifetime = words[2].load(ordering: .relaxed)
                    let clock = words[3].load(ordering: .relaxed)
                    let tail = (words[5].load(ordering: .relaxed), words[6].load(ordering: .relaxed), words[7].load(ordering: .relaxed))
                    // Check that no writer interfered before following the pointer to the key.
                    guard isUnchanged() else { return .interrupted }
                    if packedKey.isEqual(tail) {
                        return .found(
                            position: position,
                            object: object,
                            lifetime: lifetime,
                            clock: clock,
                            referenceBit: referenceBits + position
                        )
                    }
                }
            }
            at = (at &+ 1) & mask
        }
        return isUnchanged() ? .missing : .interrupted
    }

    /// Returns the position of any record that has this hash and is older than `stamp`. The caller must hold the shard's lock.
    func find(hash: UInt64, below stamp: Stamp) -> Int? {
        let tag = hash & 0xFFFF_FFFF
        var at = Int(truncatingIfNeeded: tag) & mask
        for _ in 0..<Self.probesMax {
            let slot = slots[at].load(ordering: .relaxed)
            if slot == 0 {
                return nil
            }
            if slot >> 32 == tag {
                let position = Int(truncatingIfNeeded: slot & 0xFFFF_FFFF) - 1
                let record = copy(position)
                if record.hash == hash, record.stamp < stamp {
                    return position
                }
            }
            at = (at + 1) & mask
        }
        return nil
    }

    /// Adds an index slot for a record. Returns `false` if the probe sequence has no free slot.
    func place(_ tag: UInt32, position: Int) -> Bool {
        var at = Int(tag) & mask
        for _ in 0..<Self.probesMax {
            if slots[at].load(ordering: .relaxed) == 0 {
                slots[at].store(Self.slot(tag, position), ordering: .relaxed)
                return true
            }
            at = (at + 1) & mask
        }
        return false
    }

    /// Updates a record's index slot after the record has moved to `newPosition`. If `newPosition` is `nil`, the slot is emptied.
    func redirect(_ tag: UInt32, from position: Int, to newPosition: Int?) {
        let wanted = Self.slot(tag, position)
        var at = Int(tag) & mask
        for _ in 0..<Self.probesMax {
            if slots[at].load(ordering: .relaxed) == wanted {
                if let newPosition {
                    slots[at].store(Self.slot(tag, newPosition), ordering: .relaxed)
                } else {
                    vacate(at)
                }
                return
            }
            at = (at + 1) & mask
        }
    }

    /// Reassigns the last slot of a full probe sequence to `tag`. Returns the position of that slot's record, which the caller overwrites.
    func displace(_ tag: UInt32) -> Int {
        let at = (Int(tag) + Self.probesMax - 1) & mask
        let position = Int(slots[at].load(ordering: .relaxed) & 0xFFFF_FFFF) - 1
        slots[at].store(Self.slot(tag, position), ordering: .relaxed)
        return position
    }

    private static func slot(_ tag: UInt32, _ position: Int) -> UInt64 {
        UInt64(tag) << 32 | UInt64(truncatingIfNeeded: position + 1)
    }

    /// Empties a slot by backward-shift deletion, so that the index needs no deletion markers (Knuth, TAOCP 6.4, algorithm R).
    private func vacate(_ at: Int) {
        var hole = at
        var next = at
        while true {
            next = (next + 1) & mask
            let slot = slots[next].load(ordering: .relaxed)
            if slot == 0 {
                break
            }
            let home = Int(slot >> 32) & mask
            guard (next &- home) & mask >= (next &- hole) & mask else { continue }
            slots[hole].store(slot, ordering: .relaxed)
            hole = next
        }
        slots[hole].store(0, ordering: .relaxed)
    }
}
