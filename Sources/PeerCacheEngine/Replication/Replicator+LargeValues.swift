/// Fetches the values that a transfer batch only lists, because they are too large to be included in it.
extension Replicator {
    /// The maximum number of attempts to fetch a value that is too large for a transfer batch.
    private static let fetchesMax = 5
    private static let fetchRetryDelay = Duration.milliseconds(50)

    /// Fetches the values that were too large for a transfer batch, and then raises the watermarks of their buckets.
    package func finish(_ batch: TransferBatchResult, from other: PeerID) async -> (TransferBatchResult, isComplete: Bool) {
        var result = batch
        var isComplete = true
        cluster.counters.add(.bytesPulled, UInt64(result.receivedBytes))
        for deferred in result.deferred {
            if let bytes = await fetch(deferred, from: other) {
                result.receivedBytes += bytes
            } else {
                isComplete = false
            }
        }
        for watermark in result.watermarks {
            store.raiseWatermark(watermark)
        }
        return (result, isComplete)
    }

    /// Fetches a value that was too large for a transfer batch. If the other peer lacks it, this drops any older local value.
    /// - Returns: The number of bytes fetched, or `nil` if the other peer did not respond.
    func fetch(_ deferred: TransferBatchResult.Deferred, from other: PeerID) async -> Int? {
        guard let cache = caches.byIndex[deferred.key.cache] else { return 0 }
        let key = cache.descriptor.key(deferred.key.bytes)
        let id = cache.descriptor.id(key.hash)
        let fetched = await fetchWithRetries(key, of: cache.descriptor, from: other)

        if case .unknown = fetched {
            // The other peer may have crashed before it acknowledged this value, so a primary-backup cache keeps the older one. A strict
            // cache keeps its watermark just below the value's stamp, so that the value itself can still be stored later.
            if cache.descriptor.isStrict {
                dropEntry(olderThan: deferred, id: id, watermark: deferred.stamp.predecessor)
            }
            return nil
        }

        // Accept the value if it is at least as new as the one that the batch listed. The source version counts before the stamp.
        if case .found(let found) = fetched, (cache.descriptor.version(of: found), found.stamp) >= (deferred.version, deferred.stamp) {
            let ttl: Duration?
            if found.stamp == deferred.stamp {
                ttl = deferred.ttl?.duration
            } else {
                ttl = cache.entries.ttl(of: found)
            }
            // A newer value may have been written, and the response does not tell.
            let isLoaded = deferred.isLoaded && found.stamp == deferred.stamp
            cache.entries.applyReplicated(found, as: key, ttl: ttl, kind: isLoaded ? .transferredFill : .explicit)
            return found.bytes.readableBytes
        }

        if case .refused = fetched {
            store.recordLoss(of: id)
        }
        dropEntry(olderThan: deferred, id: id, watermark: deferred.stamp)
        store.recordFailedTransfer(of: id, now: cluster.clock.tick())
        return 0
    }

    /// Fetches a value, and retries because a request can time out behind many other large values.
    private func fetchWithRetries(_ key: HashedKey, of cache: CacheDescriptor, from other: PeerID) async -> FetchResult {
        for _ in 0..<Self.fetchesMax where cluster.directory.connection(to: other) != nil {
            let fetched = await cluster.fetch(key, of: cache, from: other, timeout: Self.requestTimeout, orExpired: true)
            guard case .unknown = fetched else { return fetched }
            do {
                try await ClusterClock.sleep(for: Self.fetchRetryDelay)
            } catch {
                break  // The task was cancelled.
            }
        }
        return .unknown
    }

    /// Drops the local entry that an unfetched value would have replaced, and raises the watermark to reject older writes that arrive late.
    private func dropEntry(olderThan deferred: TransferBatchResult.Deferred, id: KeyID, watermark: Stamp) {
        store.raiseWatermark(for: id, to: watermark)
        deferred.key.bytes.withUnsafeBytes { key in
            guard store.wouldAccept(id, key.bytes, stamp: deferred.stamp, version: deferred.version) else { return }
            // A source version outranks the stamp, so an entry with a lower version is dropped whatever its stamp.
            _ = store.drop(id, key.bytes, below: deferred.version > 0 ? nil : deferred.stamp)
        }
    }
}
