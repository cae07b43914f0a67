internal import PeerCacheCore
internal import Synchronization

/// The memory layout of a store's fixed-size tables: index roots, watermarks, sequence locks, timer wheels, size classes and age tables.
///
/// The roots come first, then one sequence lock for each shard, and then each shard's tables.
struct FixedLayout {
    /// A slot gets one watermark for every so many bytes of the limit, up to one for each bucket.
    static let limitPerWatermark = 1 << 20
    /// The index gets one root for every so many bytes of the limit, within ``rootsMin`` and ``rootsMax``.
    private static let limitPerRoot = 8 << 10
    private static let rootsMin = 128
    private static let rootsMax = 1024

    // Each shard's tables are in this order: size classes, eviction order, timer wheel, slots.
    private static let orderOffset = Slab.tableBytes
    private static let wheelOffset = orderOffset + EvictionOrder.tableBytes
    private static let slotsOffset = (wheelOffset + TimerWheel.tableBytes).aligned(to: 64)

    let shards: Int
    let watermarksPerSlot: Int
    /// The number of index roots, which is a power of two.
    let roots: Int
    let bytes: Int
    private let bytesPerShard: Int
    private let seqLockOffset: Int
    private let tablesOffset: Int

    init(limit: Int, shards: Int) {
        self.shards = shards
        watermarksPerSlot = min(BucketIndex.perSlot, ByteStore.powerOfTwo(atMost: limit / Self.limitPerWatermark))
        // A small number of roots fits into the CPU cache, and keeps the index blocks well filled even in a small store. A larger store
        // extends its index with directories instead of more roots.
        let wantedRoots = ByteStore.powerOfTwo(atMost: limit / Self.limitPerRoot)
        let clampedRoots = min(Self.rootsMax, max(Self.rootsMin, wantedRoots))
        roots = max(shards, clampedRoots)

        bytesPerShard = Self.slotsOffset + SlotTable.tableBytes(slots: Slot.count / shards, watermarksPerSlot: watermarksPerSlot)
        seqLockOffset = (roots * IndexWord.bytes).aligned(to: SeqLock.bytes)
        tablesOffset = seqLockOffset + shards * SeqLock.bytes
        bytes = (tablesOffset + shards * bytesPerShard).aligned(to: PageSource.pageBytesMin)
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
        let table = fixed + tablesOffset + number * bytesPerShard
        let slotCount = Slot.count / shards
        let firstSlot = number * slotCount
        let rootCount = roots / shards
        let firstRoot = number * rootCount
        let entries = EntryMemory(base: shared.arena.pointee.base)
        return Shard(
            number: number,
            shared: shared,
            seqLock: seqLock,
            entries: entries,
            index: ShardIndex(
                entries: entries,
                roots: roots(fixed) + firstRoot,
                firstRoot: firstRoot,
                rootCount: rootCount,
                rootShift: rootShift
            ),
            slab: Slab(arena: shared.arena, budget: shared.budget, table: table),
            order: EvictionOrder(
                policy,
                isExactLRU: isExactLRU,
                entriesExpected: entriesExpected,
                hitFilter: seqLock.hitFilter,
                table: table + Self.orderOffset
            ),
            wheel: TimerWheel(table: table + Self.wheelOffset, now: Tick(0)),
            slots: SlotTable(
                slots: firstSlot..<firstSlot + slotCount,
                watermarksPerSlot: watermarksPerSlot,
                table: table + Self.slotsOffset
            )
        )
    }
}
