internal import PeerCacheCore
internal import Synchronization

/// Performs the lock-free lookups of a `ByteStore`. It holds only addresses that never change.
///
/// Anything that it reads may be stale or half written. So every offset is bounds-checked, every loop is bounded, and a result is only
/// valid once the shard's sequence lock confirms that nothing has changed.
struct StoreReader: @unchecked Sendable {  // The memory behind the pointers is read atomically.
    private let roots: UnsafeMutablePointer<Atomic<UInt32>>
    private let rootShift: UInt32
    private let seqLocks: UnsafeMutableRawPointer
    let base: UnsafeMutableRawPointer
    let arena: UnsafeMutablePointer<Arena>

    init(plan: FixedLayout, fixed: UnsafeMutableRawPointer, arena: UnsafeMutablePointer<Arena>) {
        roots = plan.roots(fixed)
        rootShift = plan.rootShift
        seqLocks = plan.seqLocks(fixed)
        base = arena.pointee.base
        self.arena = arena
    }

    @inline(__always)
    func seqLock(_ shard: Int) -> SeqLock {
        SeqLock(seqLocks + shard &* SeqLock.bytes)
    }

    /// Looks up a key. Each candidate entry's key and value are copied to `buffer`, and `key` is then compared with the copy.
    @inline(__always)
    func find(_ id: KeyID, _ key: UnsafeRawBufferPointer, _ buffer: UnsafeMutableRawPointer) -> OptimisticRead {
        let hash = UInt32(truncatingIfNeeded: id.hash &>> 32)
        let end = arena.pointee.readableEnd
        guard let block = block(hash, end) else {
            return OptimisticRead(outcome: .miss)
        }
        let lines = block.lines
        var number = ShardIndex.line(hash, lines)
        for _ in 0..<ShardIndex.probeMax {
            let line = IndexLine(address: base + block.offset + number &* IndexLine.bytes)
            var (candidates, overflow) = line.matches(UInt8(truncatingIfNeeded: hash))
            while candidates != 0 {
                let found = readEntry(line.handle(candidates.trailingZeroBitCount), hash, id.cache.value, key, buffer, end)
                if case .miss = found.outcome {
                    candidates &= candidates &- 1
                } else {
                    return found
                }
            }
            if overflow == 0 {
                break
            }
            number = number &+ 1 == lines ? 0 : number &+ 1
        }
        return OptimisticRead(outcome: .miss)
    }

    @inline(__always)
    func block(_ hash: UInt32, _ end: Int) -> IndexWord? {
        var word = IndexWord(bits: RelaxedAtomics.load32(UnsafeRawPointer(roots + Int(hash &>> rootShift))))
        var shift = rootShift
        while word.isDirectory {
            let depth = UInt32(truncatingIfNeeded: word.depth)
            guard depth <= shift, Arena.contains(word.offset, 4 &<< word.depth, end) else { return nil }
            shift &-= depth
            word = IndexWord(bits: RelaxedAtomics.load32(base + word.offset + (Int(hash &>> shift) & ((1 &<< word.depth) &- 1)) &* 4))
        }
        guard !word.isEmpty, Arena.contains(word.offset, word.lines &* IndexLine.bytes, end) else { return nil }
        return word
    }

    @inline(__always)
    private func readEntry(
        _ handle: UInt32,
        _ hash: UInt32,
        _ cache: UInt16,
        _ key: UnsafeRawBufferPointer,
        _ buffer: UnsafeMutableRawPointer,
        _ end: Int
    ) -> OptimisticRead {
        guard Arena.contains(Int(handle) &* 16, EntryRef.bytes, end) else {
            return OptimisticRead(outcome: .miss)
        }
        let address = base + Int(handle) &* 16
        let head = RelaxedAtomics.load(address)
        let lastWord = RelaxedAtomics.load(address + 24)
        let tail = UInt32(truncatingIfNeeded: lastWord &>> 32)
        guard UInt32(truncatingIfNeeded: head) == hash, UInt16(truncatingIfNeeded: tail) == cache else {
            return OptimisticRead(outcome: .miss)
        }
        let lengths = RelaxedAtomics.load(address + 8)
        let valueBytes = UInt32(truncatingIfNeeded: lengths)
        let total = ChunkLayout.header &+ key.count &+ Int(valueBytes)
        guard total <= ByteStore.optimisticReadBytesMax, !EntryRef.State(bits: UInt8(truncatingIfNeeded: tail &>> 16)).isChain else {
            return OptimisticRead(outcome: .needsLock)
        }
        let chunk = Int(head &>> 32) &* 8
        guard Arena.contains(chunk, (total &+ 7) & ~7, end) else {
            return OptimisticRead(outcome: .needsLock)
        }
        let first = RelaxedAtomics.load(base + chunk)
        guard Int(first & 0xFFFF) == key.count else {
            return OptimisticRead(outcome: .miss)
        }
        RelaxedAtomics.store(buffer, first)
        RelaxedAtomics.copy(to: buffer + 8, from: base + chunk + 8, bytes: total &- 8)
        if let start = key.baseAddress {
            guard KeyBytes.areEqual(UnsafeRawPointer(buffer + ChunkLayout.header), start, key.count) else {
                return OptimisticRead(outcome: .miss)
            }
        }
        return OptimisticRead(
            outcome: .hit,
            handle: handle,
            valueBytes: valueBytes,
            expiry: UInt32(truncatingIfNeeded: lengths &>> 32),
            clock: RelaxedAtomics.load(address + 16),
            origin: UInt32(truncatingIfNeeded: lastWord),
            tail: tail
        )
    }
}
