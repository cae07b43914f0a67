package import PeerCacheCore

/// Explains misses: why a key lost its value, and whether more memory would have helped.
extension ByteStore {
    /// Returns why a key last lost its value, even if the key has a new value by now. This takes O(1), under the shard's lock. Returns
    /// `nil` if the key was never stored here or was removed long ago. Pass the same `now` as for a read.
    package func lastRemoval(_ id: KeyID, _ key: RawSpan, now: Tick) -> RemovalRecord? {
        withShard(of: id, key) { shard, key in shard.lastRemoval(id, key, now: now) }
    }

    /// Records that a large value, which another peer has announced in a transfer batch, will not be stored.
    package func recordFailedTransfer(of id: KeyID, now: Tick) {
        shard(of: id).pointee.withLock { $0.recordRejection(hash: id.storedHash, now: now) }
    }

    /// Estimates how the number of hits would change if the memory limit were halved or doubled.
    /// - Parameter memory: The current statistics of this store.
    package func missRatioEstimate(_ memory: StoreStatistics) -> MissRatioEstimate {
        // Sketches and partly filled pages take a constant share of the limit. `fixedBytes` does not, so it is subtracted here.
        let overheadBytes = max(0, memory.usedBytes - memory.entryBytes - fixedBytes)
        let overheadFraction = Double(overheadBytes) / Double(max(1, memory.limit))
        // Caches with a quota are not sampled, and their size does not depend on the limit.
        var quotaBytes = 0
        for cache in quotas.withLock(\.self) {
            quotaBytes += shared.caches.pointee.valueBytes(cache)
        }

        func room(_ limit: Int, shards: Int) -> Int {
            let overhead = Int(overheadFraction * Double(limit))
            let tableBytes = FixedLayout(limit: limit, shards: shards).bytes
            return max(0, limit - overhead - quotaBytes - tableBytes)
        }
        let capacities = ModelCapacities(
            half: room(memory.limit / 2, shards: max(1, shardCount / 2)),
            same: room(memory.limit, shards: shardCount),
            double: room(2 * memory.limit, shards: shardCount)
        )
        return shared.estimator.pointee.estimate(capacities)
    }
}
