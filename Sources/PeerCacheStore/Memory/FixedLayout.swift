internal import PeerCacheCore
internal import Synchronization

/// The memory layout of a store's fixed-size tables: index roots, watermarks, sequence locks, timer wheels, size classes and age tables.
struct FixedLayout {
    let shards: Int
    let watermarksPerSlot: Int
    /// The number of index roots, which is a power of two.
    let roots: Int
    private let slotBytes: Int
    private let seqLockOffset: Int
    private let tablesOffset: Int
    let bytes: Int

    private static let tableBytes = (TimerWheel.tableBytes + Slab.tableBytes + EvictionOrder.tableBytes + 63) & ~63

    init(limit: Int, shards: Int) {
        self.shards = shards
        watermarksPerSlot = min(BucketIndex.perSlot, ByteStore.powerOfTwo(atMost: limit >> 20))
        // A small number of roots fits into the CPU cache, and keeps the index blocks well filled even in a small store. A larger store
        // extends its index with directories instead of more roots.
        roots = max(shards, min(1024, max(128, ByteStore.powerOfTwo(atMost: limit >> 13))))
        slotBytes = SlotTable.tableBytes(slots: Slot.count / shards, watermarksPerSlot: watermarksPerSlot)
        seqLockOffset = (roots * 4 + 127) & ~127
        tablesOffset = seqLockOffset + shards * SeqLock.bytes
        bytes = (tablesOffset + shards * (Self.tableBytes + slotBytes) + 4095) & ~4095
    }

    /// The root for a hash is `hash >> rootShift`.
    var rootShift: UInt32 { UInt32(32 - roots.trailingZeroBitCount) }

    func roots(_ fixed: UnsafeMutableRawPointer) -> UnsafeMutablePointer<Atomic<UInt32>> {
        fixed.assumingMemoryBound(to: Atomic<UInt32>.self)
    }

    func seqLocks(_ fixed: UnsafeMutableRawPointer) -> UnsafeMutableRawPointer {
        fixed + seqLockOffset
    }

    /// Creates a shard. `fixed` must point to ``bytes`` zeroed bytes that outlive it.
    func shard(
        _ number: Int,
        fixed: UnsafeMutableRawPointer,
        shared: StoreShared,
        policy: PolicyKind,
        isExactLRU: Bool,
        entriesExpected: Int
    ) -> Shard {
        let seqLock = SeqLock(seqLocks(fixed) + number * SeqLock.bytes)
        let table = fixed + tablesOffset + number * (Self.tableBytes + slotBytes)
        let slots = Slot.count / shards
        let ranges = roots / shards
        let entries = EntryMemory(base: shared.arena.pointee.base)
        return Shard(
            number: number,
            shared: shared,
            seqLock: seqLock,
            entries: entries,
            index: ShardIndex(
                entries: entries,
                roots: roots(fixed) + number * ranges,
                firstRoot: number * ranges,
                rootCount: ranges,
                rootShift: rootShift
            ),
            slab: Slab(arena: shared.arena, budget: shared.budget, table: table),
            order: EvictionOrder(
                policy,
                isExactLRU: isExactLRU,
                entriesExpected: entriesExpected,
                hitFilter: seqLock.hitFilter,
                table: table + Slab.tableBytes
            ),
            wheel: TimerWheel(table: table + Slab.tableBytes + EvictionOrder.tableBytes, now: Tick(0)),
            slots: SlotTable(
                slots: number * slots..<(number + 1) * slots,
                watermarksPerSlot: watermarksPerSlot,
                table: table + Self.tableBytes
            )
        )
    }
}
