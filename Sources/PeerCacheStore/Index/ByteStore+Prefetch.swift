internal import CPeerCacheXXHash

extension ByteStore {
    /// The best batch size for ``prefetch(_:includingValues:)``. The data of this many keys fits into the L1 cache,
    /// and their offsets fit on the stack.
    package static let prefetchBatchSize = 32

    /// Prefetches the memory needed to read these keys: first all index lines, then all entries, then all keys and values. The CPU's cache
    /// misses then overlap instead of adding up. This runs in O(keys), takes no lock and changes nothing.
    /// - Parameter hashes: The hashes of the keys, ideally ``prefetchBatchSize`` at a time.
    package func prefetch(_ hashes: ArraySlice<UInt64>, includingValues: Bool = true) {
        withUnsafeTemporaryAllocation(of: Int.self, capacity: hashes.count) { offsets in
            for (position, hash) in zip(offsets.indices, hashes) {
                offsets[position] = reader.prefetchLine(hash)
            }
            for (position, hash) in zip(offsets.indices, hashes) {
                offsets[position] = reader.prefetchEntry(hash, line: offsets[position])
            }
            guard includingValues else { return }
            for offset in offsets {
                reader.prefetchBytes(entry: offset)
            }
        }
    }
}

extension StoreReader {
    /// The number of CPU cache lines that are prefetched for one key and value.
    private static let linesMax = 4
    private static let cacheLineBytes = 64

    /// Prefetches the key's index line and returns its offset, or 0 if there is none.
    func prefetchLine(_ hash: UInt64) -> Int {
        let hash = StoredHash.of(hash)
        guard let block = block(hash, end: arena.pointee.readableEnd) else { return 0 }
        let offset = block.offset + ShardIndex.line(hash, block.lines) &* IndexLine.bytes
        peercache_prefetch(base + offset)
        return offset
    }

    /// Prefetches the entry that most likely belongs to the key and returns its offset, or 0 if there is none.
    fileprivate func prefetchEntry(_ hash: UInt64, line: Int) -> Int {
        guard line != 0 else { return 0 }
        let line = IndexLine(address: base + line)
        let positions = line.matches(IndexLine.tag(of: StoredHash.of(hash))).positions
        guard positions != 0 else { return 0 }
        let offset = EntryMemory.offset(of: line.handle(positions.trailingZeroBitCount))
        guard Arena.contains(offset, bytes: EntryRef.bytes, end: arena.pointee.readableEnd) else { return 0 }
        peercache_prefetch(base + offset)
        peercache_prefetch(base + offset + EntryRef.readableBytes - 1)  // One entry in four spans two cache lines.
        return offset
    }

    fileprivate func prefetchBytes(entry offset: Int) {
        guard offset != 0 else { return }
        // The entry may be half written, but prefetching an invalid address is harmless.
        let entry = EntryRef(address: base + offset)
        let chunk = base + Slab.offset(of: entry.chunk)
        // Add two lines, because the key comes before the value, and the chunk need not start at a line boundary.
        let lines = Int(entry.contentBytes) / Self.cacheLineBytes + 2
        for line in 0..<min(Self.linesMax, lines) {
            peercache_prefetch(chunk + line &* Self.cacheLineBytes)
        }
    }
}
