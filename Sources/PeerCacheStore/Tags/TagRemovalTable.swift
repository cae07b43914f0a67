internal import PeerCacheCore

/// One generation of a ``TagRemovalLog``. This hash table uses linear probing and has a fixed size, so its memory use is known exactly.
struct TagRemovalTable: Sendable {
    private struct Slot {
        var tag = HashedTag(rawValue: 0)
        /// Zero marks an empty slot.
        var clock = ClockReading.zero
        var cache = CacheIndex(0)

        var isEmpty: Bool { clock == .zero }
    }

    static let slotBytes = MemoryLayout<Slot>.stride

    private var slots: [Slot]
    private var count = 0

    /// - Parameter slotCount: Zero or a power of two. At most half of the slots are used, so every probe ends at an empty slot.
    init(slotCount: Int = 0) {
        slots = Array(repeating: Slot(), count: slotCount)
    }

    var slotCount: Int { slots.count }

    static func charge(slotCount: Int) -> Int {
        guard slotCount > 0 else { return 0 }
        let arrayHeaderBytes = 32
        return MallocSize.charge(arrayHeaderBytes + slotCount * slotBytes)
    }

    /// Whether a record in the table removes a value that has this tag and was written at `clock`.
    func removes(_ tag: HashedTag, in cache: CacheIndex, clock: ClockReading) -> Bool {
        guard count > 0 else { return false }
        let slot = slots[probe(tag, in: cache)]
        return !slot.isEmpty && slot.clock >= clock
    }

    /// Whether the table has this record, or a later one for the same tag.
    func contains(_ record: TagRemovalRecord, in cache: CacheIndex) -> Bool {
        guard count > 0 else { return false }
        let index = probe(record.tag, in: cache)
        return slots[index].clock >= record.clock
    }

    /// Adds a record, or raises the clock of an existing one. Returns false if the table is full.
    mutating func insert(_ record: TagRemovalRecord, in cache: CacheIndex) -> Bool {
        guard !slots.isEmpty else { return false }
        let index = probe(record.tag, in: cache)
        if slots[index].isEmpty {
            guard count < slots.count / 2 else { return false }
            count += 1
        }
        slots[index] = Slot(tag: record.tag, clock: max(slots[index].clock, record.clock), cache: cache)
        return true
    }

    func forEach(_ body: (CacheIndex, TagRemovalRecord) -> Void) {
        for slot in slots where !slot.isEmpty {
            body(slot.cache, TagRemovalRecord(tag: slot.tag, clock: slot.clock))
        }
    }

    /// Returns the index of the tag's slot, or of the empty slot that ends its probe sequence.
    private func probe(_ tag: HashedTag, in cache: CacheIndex) -> Int {
        let mask = slots.count - 1
        let mixed = tag.rawValue &* 0x9E37_79B9_7F4A_7C15  // The factor is 2^64 divided by the golden ratio.
        var index = Int(truncatingIfNeeded: mixed >> 32) & mask
        while !slots[index].isEmpty, slots[index].cache != cache || slots[index].tag != tag {
            index = (index + 1) & mask
        }
        return index
    }
}
