internal import CXXHash

extension ByteStore {
    /// Keys for which ``prefetch(_:)`` is best called at a time: all of it fits the first cache and the stack.
    package static let prefetched = 32

    /// Asks for the memory that reads of these keys are about to look at: of all keys the place in the index, then the entries, then the
    /// bytes. So the waits for memory overlap, where reads one after the other add them up. Changes nothing, takes no lock. O(keys).
    /// - Parameter hashes: best ``prefetched`` at a time.
    package func prefetch(_ hashes: ArraySlice<UInt64>) {
        withUnsafeTemporaryAllocation(of: Int.self, capacity: hashes.count) { offsets in
            for (place, hash) in zip(offsets.indices, hashes) { offsets[place] = reader.prefetchLine(hash) }
            for (place, hash) in zip(offsets.indices, hashes) { offsets[place] = reader.prefetchEntry(hash, line: offsets[place]) }
            for offset in offsets { reader.prefetchBytes(entry: offset) }
        }
    }
}

extension StoreReader {
    /// Most cache lines of key and value that are asked for.
    private static let linesMax = 4

    /// - Returns: where the index has the key; 0: nowhere.
    @inline(__always)
    fileprivate func prefetchLine(_ hash: UInt64) -> Int {
        let hash = UInt32(truncatingIfNeeded: hash &>> 32)
        guard let block = block(hash, arena.pointee.readableEnd) else { return 0 }
        let offset = block.offset + ShardIndex.line(hash, block.lines) &* IndexLine.bytes
        peercache_prefetch(base + offset)
        return offset
    }

    /// - Returns: the entry that is most probably the key's; 0: none.
    @inline(__always)
    fileprivate func prefetchEntry(_ hash: UInt64, line: Int) -> Int {
        guard line != 0 else { return 0 }
        let line = IndexLine(address: base + line), places = line.matches(UInt8(truncatingIfNeeded: hash &>> 32)).places
        guard places != 0 else { return 0 }
        let offset = Int(line.handle(places.trailingZeroBitCount)) &* 16
        guard Arena.contains(offset, EntryRef.bytes, arena.pointee.readableEnd) else { return 0 }
        peercache_prefetch(base + offset)
        peercache_prefetch(base + offset + EntryRef.readableBytes - 1)  // one in four lies in two lines
        return offset
    }

    @inline(__always)
    fileprivate func prefetchBytes(entry offset: Int) {
        guard offset != 0 else { return }
        // The entry may be half written: any address may be asked for.
        let entry = EntryRef(address: base + offset), chunk = base + Int(entry.chunk) &* 8
        for line in 0..<min(Self.linesMax, Int(entry.contentBytes) / 64 + 2) { peercache_prefetch(chunk + line &* 64) }
    }
}
