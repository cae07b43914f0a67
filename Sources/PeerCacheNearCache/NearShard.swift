internal import PeerCacheCore
internal import Synchronization

/// One shard of the near cache. The fields that readers use do not share a cache line with the lock or the writer's state.
///
/// Reads use a sequence lock (Boehm, "Can seqlocks get along with programming language memory models?", 2012). A writer makes the sequence
/// odd, changes the table, and makes the sequence even again. A reader retries if the sequence changed during its lookup.
struct NearShard {
    // A shard's memory starts with the two words that readers use: the sequence number and the table's address. The lock and the state
    // start two cache lines later, because CPUs prefetch cache lines in pairs.
    static let alignment = 128
    private static let tableAddressOffset = 8
    private static let lockOffset = 128
    /// The state follows the lock, at the next multiple of 16 bytes.
    private static let stateOffset = lockOffset + ((MemoryLayout<NearLock.Storage>.size + 15) & ~15)
    /// The distance between two shards in memory.
    static let stride = (stateOffset + MemoryLayout<State>.size + alignment - 1) & ~(alignment - 1)

    /// One eviction gives at most this many recently read records a second chance, so that an insertion does not scan the whole shard.
    private static let secondChancesMax = 64
    /// Eviction skips records that are used more often than the new key. After this many skips, the new entry is rejected.
    private static let skippedVictimsMax = 8

    /// The state that the shard's lock protects.
    struct State {
        /// The number of records. They occupy the positions `0..<count` without gaps.
        fileprivate(set) var count = 0
        /// The position of the next record that the CLOCK algorithm examines.
        fileprivate var hand = 0
        /// The sweep has examined the records from this position on. It is `Int.max` between two passes.
        fileprivate var sweepPosition = Int.max
        fileprivate var sketch = NearSketch()
        /// The key hashes are divided into 4,096 ranges with one watermark each. These are the watermarks of this shard's ranges.
        fileprivate let watermarks: UnsafeMutableBufferPointer<Watermark>
    }

    /// Records the invalidations in one range of key hashes, so that a delayed response cannot restore an invalidated value.
    struct Watermark {
        var stamp = Stamp.zero
        var invalidationCount: UInt32 = 0
        /// The latest checkpoint that preceded an invalidation.
        var checkpoint = Checkpoint.zero
    }

    private let base: UnsafeMutableRawPointer

    init(at base: UnsafeMutableRawPointer) {
        self.base = base
    }

    func initialize(watermarkCount: Int) {
        base.bindMemory(to: Atomic<UInt64>.self, capacity: 2).initialize(to: Atomic(0))
        (base + Self.tableAddressOffset).bindMemory(to: Atomic<UInt64>.self, capacity: 1).initialize(to: Atomic(0))
        table = NearTable(slotCount: NearTable.slotsMin)
        lock.initialize()
        let watermarks = UnsafeMutableBufferPointer<Watermark>.allocate(capacity: watermarkCount)
        watermarks.initialize(repeating: Watermark())
        state.initialize(to: State(watermarks: watermarks))
    }

    /// Frees the shard's memory. The caller must already have removed all records.
    func destroy() {
        table.deallocate()
        state.pointee.watermarks.deallocate()
        state.pointee.sketch.deallocate()
        state.deinitialize(count: 1)
        lock.destroy()
    }

    private var sequence: UnsafeMutablePointer<Atomic<UInt64>> { base.assumingMemoryBound(to: Atomic<UInt64>.self) }

    private var tableAddress: UnsafeMutablePointer<Atomic<UInt64>> {
        (base + Self.tableAddressOffset).assumingMemoryBound(to: Atomic<UInt64>.self)
    }

    private(set) var table: NearTable {
        get {
            let address = tableAddress.pointee.load(ordering: .acquiring)
            return NearTable(at: UnsafeMutableRawPointer(bitPattern: UInt(address)).unsafelyUnwrapped)  // `initialize` has set it.
        }
        nonmutating set {
            let address = UInt64(UInt(bitPattern: newValue.base))
            tableAddress.pointee.store(address, ordering: .releasing)  // This also publishes the table's contents.
        }
    }

    var lock: NearLock { NearLock(at: base + Self.lockOffset) }
    private var state: UnsafeMutablePointer<State> { (base + Self.stateOffset).assumingMemoryBound(to: State.self) }

    // MARK: Reading

    /// Looks up a key without the lock. Call it between `NearReaders.enter()` and `leave(_:)`.
    @inline(__always)  // Measured with the `near` benchmark.
    func lookUp(hash: UInt64, cache: UInt16, key: UnsafeRawBufferPointer) -> NearTable.LookupResult {
        let before = sequence.pointee.load(ordering: .acquiring)
        guard before.isMultiple(of: 2) else { return .interrupted }
        return table.find(hash: hash, cache: cache, key: key) {
            atomicMemoryFence(ordering: .acquiring)
            return sequence.pointee.load(ordering: .relaxed) == before
        }
    }

    // MARK: Under the lock

    var count: Int { state.pointee.count }

    /// Returns the position of a key's record, even if the record has expired or is stale.
    func position(hash: UInt64, cache: UInt16, key: UnsafeRawBufferPointer) -> Int? {
        let result = table.find(hash: hash, cache: cache, key: key, isUnchanged: { true })
        guard case .found(let match) = result else { return nil }
        return match.position
    }

    func record(_ position: Int) -> NearRecord {
        table.copy(position)
    }

    /// - Parameter range: The index of the hash range within this shard.
    func watermark(range: Int) -> Watermark {
        state.pointee.watermarks[range & (state.pointee.watermarks.count - 1)]
    }

    func raiseWatermark(range: Int, to stamp: Stamp, after checkpoint: Checkpoint) {
        let index = range & (state.pointee.watermarks.count - 1)
        state.pointee.watermarks[index].checkpoint = max(state.pointee.watermarks[index].checkpoint, checkpoint)
        state.pointee.watermarks[index].invalidationCount &+= 1
        state.pointee.watermarks[index].stamp = max(state.pointee.watermarks[index].stamp, stamp)
    }

    func resetWatermarks() {
        for index in 0..<state.pointee.watermarks.count {
            state.pointee.watermarks[index].stamp = .zero
        }
    }

    /// Counts a use of a key and returns an estimate of its recent uses.
    func recordUse(hash: UInt64) -> UInt8 {
        state.pointee.sketch.add(hash)
        return state.pointee.sketch.estimate(hash)
    }

    func estimate(hash: UInt64) -> UInt8 {
        state.pointee.sketch.estimate(hash)
    }

    /// Adds a record for a key that has none. Displaced records and replaced tables are appended to `unlinked`.
    func insert(_ record: NearRecord, unlinked: inout NearRetired) {
        if count >= table.recordsMax {
            grow(unlinked: &unlinked)
        }
        withWriteSection {
            let isPlaced = table.place(record.tag, position: count)
            if isPlaced {
                table.put(record, at: count)
                state.pointee.count += 1
            } else {
                // All slots in the probe sequence are occupied, so replace the record in the last one.
                let position = table.displace(record.tag)
                unlinked.records.append(self.record(position))
                table.put(record, at: position)
            }
        }
    }

    /// Removes a record. This invalidates all positions in the shard.
    func remove(_ position: Int, unlinked: inout NearRetired) {
        let removed = record(position)
        withWriteSection {
            table.redirect(removed.tag, from: position, to: nil)
            fillGap(position)
        }
        unlinked.records.append(removed)
    }

    enum Eviction {
        case evicted
        case empty
        case notAdmitted
    }

    /// Evicts one record with the CLOCK algorithm. A record is skipped if it has been read since the clock hand last passed it. It is also
    /// skipped if it is used more often than the new entry (TinyLFU admission: Einziger, Friedman and Manes, 2017).
    func evict(forFrequency frequency: UInt8, isCurrent: (NearRecord) -> Bool, unlinked: inout NearRetired) -> Eviction {
        guard count > 0 else { return .empty }
        var chances = 0
        var skippedVictims = 0
        while true {
            if state.pointee.hand >= count {
                state.pointee.hand = 0
            }
            let position = state.pointee.hand
            let record = record(position)
            state.pointee.hand += 1
            if isCurrent(record) {
                let wasRead = table.referenceBits[position].load(ordering: .relaxed) != 0
                if wasRead, chances < Self.secondChancesMax {
                    table.referenceBits[position].store(0, ordering: .relaxed)
                    state.pointee.sketch.add(record.hash)
                    chances += 1
                    continue
                }
                if state.pointee.sketch.estimate(record.hash) > frequency {
                    skippedVictims += 1
                    if skippedVictims >= Self.skippedVictimsMax {
                        return .notAdmitted
                    }
                    continue
                }
            }
            remove(position, unlinked: &unlinked)
            return .evicted
        }
    }

    /// Returns the position of the next record to sweep, or `nil` at the end of a pass.
    ///
    /// The sweep runs backwards. A removal moves the last record to a lower position, so a forward sweep could miss that record.
    func nextSweepPosition() -> Int? {
        let remaining = min(state.pointee.sweepPosition, count)
        guard remaining > 0 else {
            state.pointee.sweepPosition = .max
            return nil
        }
        state.pointee.sweepPosition = remaining - 1
        return remaining - 1
    }

    /// Removes all records, but keeps the watermarks.
    func removeAll(unlinked: inout NearRetired) {
        unlinked.records.reserveCapacity(unlinked.records.count + count)
        for position in 0..<count {
            unlinked.records.append(record(position))
        }
        unlinked.tables.append(table)
        withWriteSection { table = NearTable(slotCount: NearTable.slotsMin) }
        state.pointee.count = 0
        state.pointee.hand = 0
    }

    /// Keeps the sequence number odd while `body` runs, so that lock-free readers retry. The caller must hold the shard's lock.
    private func withWriteSection(_ body: () -> Void) {
        let before = sequence.pointee.load(ordering: .relaxed)
        sequence.pointee.store(before &+ 1, ordering: .relaxed)
        atomicMemoryFence(ordering: .releasing)
        body()
        sequence.pointee.store(before &+ 2, ordering: .releasing)
    }

    /// Moves the last record into the vacated `position`. Call this only inside a write section, or before the table is published.
    private func fillGap(_ position: Int) {
        state.pointee.count -= 1
        guard position != count else { return }
        let last = record(count)
        table.redirect(last.tag, from: count, to: position)
        let referenceBit = table.referenceBits[count].load(ordering: .relaxed)
        table.put(last, at: position, referenceBit: referenceBit)
    }

    /// Replaces the table with one of twice the size. A record that finds no slot in the new index is appended to `unlinked`.
    private func grow(unlinked: inout NearRetired) {
        let old = table
        let larger = NearTable(slotCount: old.slotCount * 2)
        for position in 0..<count {
            let copy = record(position)
            let referenceBit = old.referenceBits[position].load(ordering: .relaxed)
            larger.put(copy, at: position, referenceBit: referenceBit)
        }
        unlinked.tables.append(old)
        withWriteSection {
            table = larger
            // Iterate backwards, because `fillGap` moves the last record and needs that record to be in the index already.
            for position in (0..<count).reversed() {
                let isPlaced = table.place(record(position).tag, position: position)
                if !isPlaced {
                    unlinked.records.append(record(position))
                    fillGap(position)
                }
            }
        }
        state.pointee.sketch.grow(toRecords: larger.recordsMax)
    }
}
