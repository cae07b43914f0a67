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

    func seqLock(_ shard: Int) -> SeqLock {
        SeqLock(seqLocks + shard &* SeqLock.bytes)
    }

    /// Looks up a key. Each candidate entry's key and value are copied to `buffer`, and `key` is then compared with the copy.
    func find(_ id: KeyID, _ key: UnsafeRawBufferPointer, into buffer: UnsafeMutableRawPointer) -> OptimisticRead {
        let hash = id.storedHash
        let end = arena.pointee.readableEnd
        guard let block = block(hash, end: end) else {
            return OptimisticRead(outcome: .miss)
        }

        var number = ShardIndex.line(hash, block.lines)
        for _ in 0..<ShardIndex.probeMax {
            let line = IndexLine(address: base + block.offset + number &* IndexLine.bytes)
            let matches = line.matches(IndexLine.tag(of: hash))
            var candidates = matches.positions
            while candidates != 0 {
                let handle = line.handle(candidates.trailingZeroBitCount)
                let read = readEntry(handle, id: id, key: key, into: buffer, end: end)
                guard case .miss = read.outcome else { return read }
                candidates.clearLowestBit()
            }
            if matches.overflow == 0 {
                break
            }
            number = block.line(after: number)
        }
        return OptimisticRead(outcome: .miss)
    }

    /// Returns the index block for a stored hash, or `nil` if there is none. `end` is the arena's ``Arena/readableEnd``.
    func block(_ hash: UInt32, end: Int) -> IndexWord? {
        let root = roots + Int(hash &>> rootShift)
        var word = IndexWord.load(from: root)
        var shift = rootShift
        while word.isDirectory {
            let depth = UInt32(truncatingIfNeeded: word.depth)
            guard depth <= shift else { return nil }
            guard Arena.contains(word.offset, bytes: word.wordCount &* IndexWord.bytes, end: end) else { return nil }
            shift &-= depth
            word = IndexWord.load(from: base + word.offset, at: word.position(of: hash, shift: shift))
        }
        guard !word.isEmpty else { return nil }
        guard Arena.contains(word.offset, bytes: word.lines &* IndexLine.bytes, end: end) else { return nil }
        return word
    }

    /// Copies an entry's header and chunk, and checks whether they belong to the key. The header is read in whole words.
    private func readEntry(
        _ handle: UInt32,
        id: KeyID,
        key: UnsafeRawBufferPointer,
        into buffer: UnsafeMutableRawPointer,
        end: Int
    ) -> OptimisticRead {
        let offset = EntryMemory.offset(of: handle)
        guard Arena.contains(offset, bytes: EntryRef.bytes, end: end) else {
            return OptimisticRead(outcome: .miss)
        }
        let entry = EntryRef(address: base + offset)
        let (hash, chunkItem) = entry.loadHashAndChunk()
        let (origin, status) = entry.loadOriginAndStatus()
        guard hash == id.storedHash, status.cache == id.cache.value else {
            return OptimisticRead(outcome: .miss)
        }

        // The length is not masked, so the flags of a tagged or absent value make that value look too long.
        let (length, expiry) = entry.loadLengthAndExpiry()
        let chunkBytes = ChunkLayout.headerBytes &+ key.count &+ Int(length)
        guard chunkBytes <= ByteStore.optimisticReadBytesMax, !status.state.isChain else {
            return OptimisticRead(outcome: .needsLock)
        }
        let wordBytes = RelaxedAtomics.wordBytes
        let chunkOffset = Slab.offset(of: chunkItem)
        guard Arena.contains(chunkOffset, bytes: chunkBytes.aligned(to: wordBytes), end: end) else {
            return OptimisticRead(outcome: .needsLock)
        }

        let chunk = base + chunkOffset
        let firstWord = RelaxedAtomics.load(chunk)
        guard ChunkLayout.keyBytes(inFirstWord: firstWord) == key.count else {
            return OptimisticRead(outcome: .miss)
        }
        RelaxedAtomics.store(buffer, firstWord)
        RelaxedAtomics.copy(to: buffer + wordBytes, from: chunk + wordBytes, bytes: chunkBytes &- wordBytes)
        if let start = key.baseAddress, !KeyBytes.areEqual(buffer + ChunkLayout.headerBytes, start, count: key.count) {
            return OptimisticRead(outcome: .miss)
        }

        return OptimisticRead(
            outcome: .hit,
            handle: handle,
            valueBytes: length,
            expiry: expiry,
            clock: entry.clock,
            origin: origin,
            status: status
        )
    }
}
