// PeerCacheStore keeps the encoded entries that a peer owns or replicates, within a fixed memory limit. The engine calls `ByteStore`, which
// routes each key to a `Shard`. A shard has a hash index (the Index folder), a slab allocator over a shared arena (Memory), eviction lists
// (Eviction), a timer wheel (Expiry), and the eviction watermarks of its slots (Slots). All shards share one log of tag removals (Tags).
// Values without another source are never evicted, so their memory is limited when they are written (Retention).

package import PeerCacheCore
internal import Synchronization

/// Stores the entries that this peer owns or replicates, as bytes, within one memory limit (storage.md, "Rules of the byte store").
///
/// Each shard covers a contiguous range of slots and has its own lock. A writer holds only one of these locks at a time, and releases it
/// after processing at most a few hundred entries. Closures that run under the lock, such as `makeStamp`, must be short and must not call
/// the store. Reads of short values take no lock and do not allocate. No method suspends.
///
/// The store is deterministic, because it reads no clock and uses no randomness. No input from a peer or user can cause a trap. That
/// includes unknown caches, unknown slots, and oversized keys, values, stamps or TTLs.
package final class ByteStore: @unchecked Sendable {  // The pointers never change, and their targets are synchronized.
    package static let limitMin = 1 << 20
    private static let shardsMax = 256
    private static let shardBytesMin = 64 << 10
    /// Unless the caller sets `limitMax`, the store reserves enough address space for its limit to grow by this factor.
    private static let growthFactor = 4
    /// The eviction policy sizes its tables for entries of this size. The estimate is deliberately high, so that the tables start small.
    private static let bytesPerEntryExpected = 2048

    let shardCount: Int
    /// A slot's shard number is `slot >> shardShift`.
    let shardShift: Int
    /// The shards, each behind its own lock. Their addresses never change.
    let lockedShards: UnsafeMutablePointer<Lock<Shard>>
    let shared: StoreShared
    let reader: StoreReader
    /// The memory that eviction cannot free.
    let fixedBytes: Int
    /// The bytes that ``reserveOverhead(of:)`` has reserved.
    let cacheOverheadBytes = Lock(0)
    /// The lowest limit that ``setLimit(_:)`` can set.
    let minimumLimit: Int
    let sweepState = Lock(SweepState())
    /// Selects the shard that ``expire(now:entriesMax:)`` visits next.
    let expiryHand = Atomic<Int>(0)
    /// Counts the clear operations on all caches of this store.
    let clearCount = Atomic<Int>(0)
    /// The indices of the caches that have a quota.
    let quotas = Lock<[UInt16]>([])
    let retentions = Lock<[CacheIndex: Retention]>([:])  // Used only for lookups.
    package let removalHistory: RemovalHistory
    private let fixedMemory: PageSource.Reservation
    private let pages: PageSource

    /// - Parameters:
    ///   - limit: The total memory limit in bytes, which must be at least 1 MiB. The store never uses more than 32 GiB.
    ///   - shards: A power of two in `1...256`, with at least 64 KiB of the limit per shard. If it is `nil`, the store uses up to 8 shards
    ///     of at least 4 MiB each, or up to 32 shards of at least 16 MiB each.
    ///   - pages: The source of the store's memory.
    ///   - limitMax: The highest limit that ``setLimit(_:)`` may set later. The default is `4 * limit`.
    ///   - isExactLRU: Whether ``PolicyKind/lru`` moves an entry to the front on every hit, instead of only occasionally (see ``EraClock``).
    package init(
        limit: Int,
        policy: PolicyKind = .lru,
        shards: Int?,
        pages: PageSource = PageSource(),
        limitMax: Int? = nil,
        isExactLRU: Bool = false
    ) throws(StoreError) {
        guard limit >= Self.limitMin else {
            throw .limitTooSmall(bytes: limit, minimum: Self.limitMin)
        }
        let shardsMax = min(Self.shardsMax, Self.powerOfTwo(atMost: limit / Self.shardBytesMin))
        let count = shards ?? Self.defaultShardCount(limit: limit)
        guard count >= 1, count <= shardsMax, count.nonzeroBitCount == 1 else {
            throw .invalidShards(count: count, max: shardsMax)
        }

        let plan = FixedLayout(limit: limit, shards: count)
        let fixedCharge = plan.bytes + count * Self.shardCharge + Self.sharedCharge(count) + MissRatioEstimator.charge(limit: limit)
        let highestLimit = limitMax ?? limit &* Self.growthFactor
        let arenaBytes = min(Arena.bytesMax, max(highestLimit, limit))
        guard let fixed = pages.reserve(plan.bytes) else {
            throw .noMemory(bytes: plan.bytes)
        }
        guard pages.commit(fixed.base, plan.bytes),
            let arena = Arena(bytes: arenaBytes, extentBytes: Self.extentBytes(limit: limit), source: pages)
        else {
            pages.release(fixed)
            throw .noMemory(bytes: arenaBytes)
        }

        self.pages = pages
        removalHistory = RemovalHistory(storeLimit: limit)
        fixedMemory = fixed
        shardCount = count
        shardShift = (Slot.count / count).trailingZeroBitCount
        minimumLimit = max(plan.watermarksPerSlot * FixedLayout.limitPerWatermark, count * Self.shardBytesMin)
        fixedBytes = fixedCharge
        shared = StoreShared(limit: limit, shards: count, policy: policy, arena: arena)
        lockedShards = .allocate(capacity: count)
        reader = StoreReader(plan: plan, fixed: fixed.base, arena: shared.arena)
        shared.budget.pointee.forceReserve(fixedBytes)
        shared.budget.pointee.permanentBytes.store(fixedBytes, ordering: .relaxed)
        for number in 0..<count {
            let shard = plan.shard(
                number,
                fixed: fixed.base,
                shared: shared,
                policy: policy,
                isExactLRU: isExactLRU,
                entriesExpected: limit / count / Self.bytesPerEntryExpected
            )
            (lockedShards + number).initialize(to: Lock(shard))
        }
    }

    deinit {
        for number in 0..<shardCount {
            lockedShards[number].withLock { $0.order.deallocate(BudgetedMemory(shared)) }
        }
        lockedShards.deinitialize(count: shardCount)
        lockedShards.deallocate()
        shared.deallocate()
        pages.release(fixedMemory)
    }

    private static func defaultShardCount(limit: Int) -> Int {
        let smallShardBytes = 4 << 20
        let smallShardsMax = 8
        let largeShardBytes = 16 << 20
        let largeShardsMax = 32

        let smallShards = min(smallShardsMax, limit / smallShardBytes)
        let largeShards = min(largeShardsMax, limit / largeShardBytes)
        return powerOfTwo(atMost: max(smallShards, largeShards))
    }

    /// Returns the step by which the arena grows. It is one huge page, unless that would be a large part of the limit.
    private static func extentBytes(limit: Int) -> Int {
        let smallStoreBytes = 64 << 20
        let smallExtentBytes = 256 << 10
        return limit < smallStoreBytes ? smallExtentBytes : PageSource.alignment
    }

    /// The heap memory of one shard.
    private static var shardCharge: Int {
        let mutexBytes = 64
        let lockCharge = MemoryLayout<Lock<Shard>>.stride + MallocSize.charge(mutexBytes)
        return lockCharge + MallocSize.charge(MemoryLayout<Shard>.stride) + EvictionOrder.setCharge
    }

    /// Returns the heap memory of the ``StoreShared`` state.
    private static func sharedCharge(_ shards: Int) -> Int {
        let cacheTable = CacheTable.directoryCharge + MallocSize.charge(MemoryLayout<CacheTable>.stride)
        let budget = MallocSize.charge(MemoryLayout<ByteBudget>.stride)
        let arena = MallocSize.charge(MemoryLayout<Arena>.stride)
        return ShardAges.charge(shards: shards) + cacheTable + budget + arena
    }

    static func powerOfTwo(atMost number: Int) -> Int {
        1 << max(1, number).highestBit
    }

    // MARK: Shards

    func shard(ofSlot slot: Int) -> UnsafeMutablePointer<Lock<Shard>>? {
        guard slot >= 0, slot < Slot.count else { return nil }
        return lockedShards + (slot >> shardShift)
    }

    func shard(of id: KeyID) -> UnsafeMutablePointer<Lock<Shard>> {
        lockedShards + shardNumber(of: id)
    }

    func shardNumber(of id: KeyID) -> Int {
        id.slot.index &>> shardShift
    }

    /// Returns the shard for a counter that visits all shards round-robin.
    func shard(atCursor cursor: Int) -> UnsafeMutablePointer<Lock<Shard>> {
        lockedShards + (cursor & (shardCount - 1))
    }

    /// Calls `body` with the key's shard, under its lock.
    func withShard<Result>(of id: KeyID, _ key: RawSpan, _ body: (inout Shard, UnsafeRawBufferPointer) -> Result) -> Result {
        key.withUnsafeBytes { key in
            shard(of: id).pointee.withLock { shard in body(&shard, key) }
        }
    }

    /// Returns the metadata of a key's entry, even if the entry is a tombstone or has expired. Returns `nil` if the entry was cleared. This
    /// does not affect the eviction order.
    package func entryInfo(_ id: KeyID, _ key: RawSpan) -> EntryInfo? {
        withShard(of: id, key) { shard, key in shard.storedEntry(id, key)?.info }
    }

    /// Returns the stamp that a new write of the key must exceed. This is normally the entry's stamp. The result is higher if one of the
    /// value's tags was removed. For a key without an entry, the result is the higher of the bucket's watermark and the cache's watermark.
    package func latestKnownStamp(_ id: KeyID, _ key: RawSpan) -> Stamp {
        withShard(of: id, key) { shard, key in shard.latestKnownStamp(id, key) }
    }
}
