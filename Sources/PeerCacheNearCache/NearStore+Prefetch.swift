extension NearStore {
    /// Prefetches the memory needed to read these keys: first all index slots, then all records, then all objects. The CPU's cache misses
    /// then overlap instead of adding up. This runs in O(keys), takes no lock and changes nothing.
    package func prefetch(_ hashes: UnsafeBufferPointer<UInt64>) {
        // A writer may replace a table at any time, but does not free the old one while this read is active.
        guard let readerSlot = readers.enter() else { return }
        defer { readers.leave(readerSlot) }

        for hash in hashes {
            shard(of: hash).table.prefetchSlot(of: hash)
        }
        for hash in hashes {
            shard(of: hash).table.prefetchRecord(of: hash)
        }
        for hash in hashes {
            shard(of: hash).table.prefetchObject(of: hash)
        }
    }
}
