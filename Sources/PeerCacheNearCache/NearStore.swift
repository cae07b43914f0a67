// PeerCacheNearCache keeps decoded objects in the process that reads them, so that a repeated read needs no request and no decoding.
// Callers use `NearStore`, which divides the keys among `NearShard`s. Each shard has a `NearTable` of `NearRecord`s. Reads are lock-free,
// and `NearReaders` defers the release of removed objects until no reader can see them.

package import PeerCacheCore
internal import Synchronization

/// The near cache of a process. It stores decoded objects for the keys that the process uses, regardless of which peer owns the keys.
///
/// The store is thread-safe and type-erased, and it reads no clock. A hit takes no lock and does no reference counting. Removed objects are
/// released outside the locks, because their `deinit` is user code that may call the store.
///
/// The owner of a key decides which value is current. This store only ensures that a delayed response cannot restore an invalidated value.
/// Each slot has a counter called its *epoch*. An entry is valid only while the epoch is the same as when the value was requested. If the
/// process may have missed an invalidation, it increments the epoch, which turns all entries of the slot into misses.
///
/// An entry has two time limits. After its *expiry*, it must not be used unless it is extended. After its *deadline*, it is dropped.
package final class NearStore: @unchecked Sendable {  // All state is atomic or protected by a lock.
    /// The bytes charged per entry for its record, index slot, reference bit and sketch counters. The key's allocation and the object's
    /// header are not charged separately, because the encoded size is only an estimate of the object's size anyway.
    package static let overheadBytes = 96
    /// The number of hash ranges, each of which has one invalidation watermark.
    static let watermarkCount = 4096
    static let cachesMax = 4096
    private static let shardsMax = 256
    /// A lookup that writers interrupt this many times takes the shard's lock.
    private static let lockFreeAttemptsMax = 3
    /// Shifting a hash by this much leaves the top 12 bits, which select one of the ``watermarkCount`` ranges.
    private static let watermarkShift: UInt64 = 52

    /// The capacity of a near cache.
    package struct Limits: Sendable, Hashable {
        /// The maximum number of entries, up to `Int32.max`. Zero disables the store.
        package var entriesMax: Int
        /// The maximum total bytes of encoded values, keys and ``NearStore/overheadBytes``. The limit per entry is `costMax / 8`.
        package var costMax: Int

        package init(entriesMax: Int, costMax: Int) {
            self.entriesMax = min(max(0, entriesMax), Int(Int32.max))
            self.costMax = max(0, costMax)
        }
    }

    /// The current size of a near cache.
    package struct Usage: Sendable, Hashable {
        package var entries = 0
        /// The total cost of the entries in bytes.
        package var cost = 0
    }

    /// The number of hash bits that select a shard.
    let shardBits: Int
    /// The memory of all shards, which are ``NearShard/stride`` bytes apart.
    private let base: UnsafeMutableRawPointer
    /// The clock reading of each cache's latest clear. An entry whose stamp is at or below that reading counts as a miss.
    let clearWatermarks: UnsafeMutablePointer<Atomic<ClockReading>>
    /// The epochs of all slots and caches. Incrementing an epoch invalidates all entries of that slot or cache. An entry stores its slot's
    /// epoch plus its cache's epoch, and is a miss if that sum has changed. The sum repeats after 65,536 increments, but a sweep suspends
    /// the stale entry before it could become valid again.
    private let slotEpochs: UnsafeMutablePointer<Atomic<UInt16>>
    private let cacheEpochs: UnsafeMutablePointer<Atomic<UInt16>>
    let checkpoints = NearCheckpoints()
    package let readers = NearReaders()
    /// The unlinked entries that a reader may still see, each with the ``NearReaders`` epoch in which it was unlinked.
    let retired = Lock<[(epoch: UInt64, retired: NearRetired)]>([])
    /// The total cost of the entries in ``retired``, in bytes.
    let retiredCost = Atomic<Int>(0)
    /// Lets a writer skip the lock of ``retired`` if there is nothing to destroy.
    let isRetiredEmpty = Atomic<Bool>(true)
    let limits: Limits
    /// The current limit on ``cost``. It starts at `limits.costMax`. The limit on entries is fixed, because the tables never shrink.
    let costLimit: Atomic<Int>
    /// The number of entries, and their total cost in bytes. Both include the capacity that insertions in progress have reserved.
    let entries = Atomic<Int>(0)
    let cost = Atomic<Int>(0)
    /// The next shard to evict from when the inserting shard has fewer entries than average.
    let nextVictimShard = Atomic<Int>(0)
    /// A counter whose low bits select the shard that the sweep visits next.
    let sweepShard = Atomic<Int>(0)
    /// The number of shards that the sweep's current pass has yet to finish.
    let unsweptShards = Atomic<Int>(0)
    /// The time at which the sweep's next pass has something to do.
    let sweepDueAt = Atomic<MonotonicTime>(.distantFuture)

    /// - Parameter shards: The shard count, rounded up to a power of two in `1...256`. More shards reduce contention between writers, but
    ///   CLOCK needs about 16 entries per shard to choose good victims.
    package init(limits: Limits, shards: Int = 16) {
        var bits = 0
        let wantedShards = min(max(1, shards), Self.shardsMax)
        while (1 << bits) < wantedShards {
            bits += 1
        }
        shardBits = bits
        self.limits = limits
        costLimit = Atomic(limits.costMax)
        base = .allocate(byteCount: NearShard.stride << bits, alignment: NearShard.alignment)
        clearWatermarks = .allocate(capacity: Self.cachesMax)
        for index in 0..<Self.cachesMax {
            (clearWatermarks + index).initialize(to: Atomic(.zero))
        }
        slotEpochs = .allocate(capacity: Slot.count)
        for index in 0..<Slot.count {
            (slotEpochs + index).initialize(to: Atomic(0))
        }
        cacheEpochs = .allocate(capacity: Self.cachesMax)
        for index in 0..<Self.cachesMax {
            (cacheEpochs + index).initialize(to: Atomic(0))
        }
        for index in 0..<shardCount {
            shard(at: index).initialize(watermarkCount: Self.watermarkCount >> bits)
        }
    }

    deinit {
        // There are no readers left, so everything can be destroyed immediately.
        removeAll()
        for (_, retired) in self.retired.withLock({ $0 }) {
            retired.destroy()
        }
        for index in 0..<shardCount {
            shard(at: index).destroy()
        }
        base.deallocate()
        clearWatermarks.deallocate()
        slotEpochs.deallocate()
        cacheEpochs.deallocate()
        readers.destroy()
    }

    // MARK: Reading

    /// An entry that a lookup found. It is valid until ``leave(_:readerSlot:)``, which the caller must call promptly.
    package struct Hit {
        package let object: UnsafeRawPointer
        package let expires: MonotonicTime
        package let clock: ClockReading
        /// The ``NearReaders`` slot that marks this read as active, or `nil` if the lookup took the lock and retained the object.
        package let readerSlot: NearReaders.ReaderSlot?
    }

    /// Finds a key's entry and keeps its object alive until ``leave(_:readerSlot:)``. Returns `nil` if the key has no valid entry.
    /// The caller must check whether the entry has expired.
    /// - Parameters:
    ///   - hash: The key's hash, computed with the cache's secret.
    ///   - cache: The cache index. Equal keys in different caches are separate entries.
    /// - Complexity: O(1), with at most 64 probes and no allocation. If writers interrupt the lookup three times, it takes the lock.
    package func enter(hash: UInt64, cache: UInt16, key: UnsafeRawBufferPointer) -> Hit? {
        guard let readerSlot = readers.enter() else {
            return enterWithLock(hash: hash, cache: cache, key: key)
        }
        let shard = shard(of: hash)
        for _ in 0..<Self.lockFreeAttemptsMax {
            switch shard.lookUp(hash: hash, cache: cache, key: key) {
            case .found(let match):
                // This checks the same as `isInvalidated`, except that a suspended entry may be returned as an expired one.
                let isValid = match.clock > clearWatermark(cache) && UInt64(match.lifetime.epoch) == epoch(of: hash, in: cache)
                guard isValid, let object = UnsafeRawPointer(bitPattern: UInt(match.object)) else {
                    readers.leave(readerSlot)
                    return nil
                }
                // Write the bit only if it is clear. A write on every hit would invalidate the CPU cache line for all other readers.
                if match.referenceBit.pointee.load(ordering: .relaxed) == 0 {
                    match.referenceBit.pointee.store(1, ordering: .relaxed)
                }
                return Hit(object: object, expires: match.lifetime.expires, clock: match.clock, readerSlot: readerSlot)
            case .missing:
                readers.leave(readerSlot)
                return nil
            case .interrupted:
                continue
            }
        }
        readers.leave(readerSlot)
        return enterWithLock(hash: hash, cache: cache, key: key)
    }

    @inline(never)
    private func enterWithLock(hash: UInt64, cache: UInt16, key: UnsafeRawBufferPointer) -> Hit? {
        let shard = shard(of: hash)
        shard.lock.lock()
        defer { shard.lock.unlock() }
        guard let position = shard.position(hash: hash, cache: cache, key: key) else { return nil }
        let record = shard.record(position)
        guard !isInvalidated(record) else { return nil }
        guard let object = record.object?.retain() else { return nil }
        return Hit(object: UnsafeRawPointer(object.toOpaque()), expires: record.expires, clock: record.clock, readerSlot: nil)
    }

    /// Ends the use of a ``Hit``. Pass the hit's `object` and `readerSlot`.
    package func leave(_ object: UnsafeRawPointer, readerSlot: NearReaders.ReaderSlot?) {
        if let readerSlot {
            readers.leave(readerSlot)
        } else {
            Unmanaged<AnyObject>.fromOpaque(object).release()
        }
    }

    /// Takes over the caller's reference to an object, and releases the object when no reader in ``readers`` can see it any more. Other
    /// types call this method for their own objects, so that they can offer lock-free reads too.
    package func retire(object: Unmanaged<AnyObject>) {
        retire(NearRetired(objects: [object]))
    }

    /// Returns a key's object, or `nil` if it has no valid entry. This retains the object, so it is not meant for hot paths.
    package func object(hash: UInt64, cache: UInt16, key: UnsafeRawBufferPointer, now: MonotonicTime) -> AnyObject? {
        guard let hit = enter(hash: hash, cache: cache, key: key) else { return nil }
        let object = Unmanaged<AnyObject>.fromOpaque(hit.object).retain()
        leave(hit.object, readerSlot: hit.readerSlot)
        let value = object.takeRetainedValue()
        return hit.expires > now ? value : nil
    }

    /// Returns whether a key has an entry that can be used, either as it is or after it has been extended.
    package func contains(hash: UInt64, cache: UInt16, key: UnsafeRawBufferPointer, now: MonotonicTime) -> Bool {
        let shard = shard(of: hash)
        shard.lock.lock()
        defer { shard.lock.unlock() }
        guard let position = shard.position(hash: hash, cache: cache, key: key) else { return false }
        return isCurrent(shard.record(position), now: now)
    }

    /// Tries to extend an expired entry, though never beyond its deadline. Returns whether the key now has an unexpired entry.
    /// - Parameters:
    ///   - now: The current time, which must be in whole milliseconds. A record rounds its expiry down to those, so an expiry within the
    ///     current millisecond could otherwise count as later than `now`, although the stored one is not.
    ///   - newExpiry: Receives the clock reading in the entry's stamp. It runs under a lock, so it must not call the store.
    package func extend(
        hash: UInt64,
        cache: UInt16,
        key: UnsafeRawBufferPointer,
        now: MonotonicTime,
        newExpiry: (_ clock: ClockReading) -> MonotonicTime
    ) -> Bool {
        let shard = shard(of: hash)
        shard.lock.lock()
        defer { shard.lock.unlock() }
        guard let position = shard.position(hash: hash, cache: cache, key: key) else { return false }
        let record = shard.record(position)
        guard isCurrent(record, now: now) else { return false }
        if record.expires > now {
            return true
        }
        let expires = min(newExpiry(record.clock), record.deadline)
        guard expires > now else { return false }
        shard.table.setLifetime(NearRecord.Lifetime(epoch: record.epoch, expires: expires), at: position)
        // Every miss counts as a use, but hits take no lock. Without this, rare keys would seem as popular as the entries they displace.
        if isNearlyFull {
            _ = shard.recordUse(hash: hash)
        }
        return true
    }

    /// Returns whether a record is worth keeping, which means that it has neither reached its deadline nor been invalidated.
    func isCurrent(_ record: NearRecord, now: MonotonicTime) -> Bool {
        record.deadline > now && !isInvalidated(record)
    }

    /// Returns whether a record has been cleared, suspended or marked as possibly stale.
    private func isInvalidated(_ record: NearRecord) -> Bool {
        record.clock <= clearWatermark(record.cache) || record.isSuspended || hasOldEpoch(record)
    }

    func hasOldEpoch(_ record: NearRecord) -> Bool {
        UInt64(record.epoch) != epoch(of: record.hash, in: record.cache)
    }

    // MARK: Missed invalidations

    /// Returns the sum of a key's slot epoch and cache epoch. A cache index of ``cachesMax`` or more has no epoch and stores no entries.
    func epoch(of hash: UInt64, in cache: UInt16) -> UInt64 {
        let cacheEpoch = Int(cache) < Self.cachesMax ? cacheEpochs[Int(cache)].load(ordering: .relaxed) : 0
        let slotEpoch = slotEpochs[Slot(hash: hash).index].load(ordering: .relaxed)
        return UInt64(slotEpoch &+ cacheEpoch)
    }

    /// Turns all entries of these slots into misses, in O(slots). Responses that are still in flight for these slots will not be stored.
    /// The next sweep suspends the entries.
    package func markPossiblyStale(_ slots: [Slot]) {
        for slot in slots {
            checkpoints.recordDoubt(about: slot)
            slotEpochs[slot.index].wrappingAdd(1, ordering: .releasing)
        }
        requestSweep()
    }

    /// Like `markPossiblyStale(_:)` for all entries of a cache, in O(1).
    package func markPossiblyStale(cache: UInt16) {
        if Int(cache) < Self.cachesMax {
            checkpoints.recordDoubtAboutAllSlots()
            cacheEpochs[Int(cache)].wrappingAdd(1, ordering: .releasing)
            requestSweep()
        }
    }

    // MARK: Cache watermarks

    /// Returns the clock reading of a cache's latest clear. A stamp with the same reading counts as cleared, which at worst causes a miss.
    func clearWatermark(_ cache: UInt16) -> ClockReading {
        guard Int(cache) < Self.cachesMax else { return .max }
        return clearWatermarks[Int(cache)].load(ordering: .relaxed)
    }

    /// Clears a cache in O(1). Values whose stamps are at or below `stamp` become misses and can no longer be inserted. The entries keep
    /// their memory until they are swept or evicted. The watermark never decreases.
    package func raiseClearWatermark(_ cache: UInt16, to stamp: Stamp) {
        guard Int(cache) < Self.cachesMax else { return }
        let watermark = clearWatermarks + Int(cache)
        var seen = watermark.pointee.load(ordering: .relaxed)
        while seen < stamp.clock {
            seen = watermark.pointee.compareExchange(expected: seen, desired: stamp.clock, ordering: .relaxed).original
            requestSweep()
        }
    }

    /// Turns all entries into misses, and rejects new ones, until the next ``reset()``.
    package func disable() {
        for cache in 0..<UInt16(Self.cachesMax) {
            raiseClearWatermark(cache, to: Stamp(clock: .max, origin: 0))
        }
    }

    // MARK: Shards

    var shardCount: Int { 1 << shardBits }

    func shard(at index: Int) -> NearShard {
        NearShard(at: base + index &* NearShard.stride)
    }

    /// Returns a key's shard, which is selected by the top bits of the hash. The shard's table uses the lower half of the hash.
    func shard(of hash: UInt64) -> NearShard {
        // Shift in two steps, because a single shard would need a shift by 64 bits, which `&>>` treats as no shift.
        let upperHalf = hash &>> 32
        let index = upperHalf &>> (32 &- UInt64(shardBits))
        return shard(at: Int(truncatingIfNeeded: index))
    }

    /// Returns the index of a key's watermark within its shard. The index is the hash's top 12 bits without the bits that select the shard.
    func watermarkIndex(of hash: UInt64) -> Int {
        let range = Int(truncatingIfNeeded: hash >> Self.watermarkShift)
        let watermarksPerShard = Self.watermarkCount >> shardBits
        return range & (watermarksPerShard - 1)
    }
}
