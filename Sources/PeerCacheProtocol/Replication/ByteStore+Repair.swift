package import PeerCacheCore
package import PeerCacheStore

/// Compares buckets with another replica and repairs those that differ. This is the store's part of anti-entropy.
extension ByteStore {
    /// The position of an entry in the order of its key's writes. The source version takes precedence over the stamp.
    private struct WriteOrder {
        let version: UInt64
        let stamp: Stamp

        func isNewer(than other: WriteOrder) -> Bool {
            (version, stamp) > (other.version, other.stamp)
        }
    }

    /// Returns the buckets whose summaries differ from the local ones. Buckets that cannot be compared count as equal.
    /// - Parameter isCompared: Returns whether to compare the entries that a cache has in a slot.
    package func differences(
        from others: [BucketSummary],
        now: Tick,
        isComplete: (Slot) -> Bool,
        isCompared: (CacheIndex, Slot) -> Bool = { _, _ in true }
    ) -> [BucketIndex] {
        others.compactMap { other in
            let slot = Slot(containing: other.index)
            guard isComplete(slot) else { return nil }
            guard let local = summary(of: other.index, now: now, isCompared: { isCompared($0, slot) }) else { return nil }
            return local.differs(from: other) ? other.index : nil
        }
    }

    /// Repairs a bucket by taking the newer entries from another replica's batch.
    /// - Parameter send: Called with each local entry that is newer than the other replica's entry, or than its watermark if it has no
    ///   entry. The last argument holds the tags followed by the value (``EntryInfo/split(_:)``). The closure must not call the store.
    package func repair(
        _ bucket: BucketIndex,
        with batch: UnsafeRawBufferPointer,
        _ context: BatchContext,
        send: (KeyID, UnsafeRawBufferPointer, EntryInfo, UnsafeRawBufferPointer) -> Void
    ) throws(WireError) -> TransferBatchResult {
        var result = TransferBatchResult(receivedBytes: batch.count)
        var remoteEntries: [OwnedKey: WriteOrder] = [:]  // Used only for lookups.
        var bucketWatermark = Stamp.zero
        _ = try PayloadDecoder.transferBatch(batch) { found, cacheNames in
            guard found.index == bucket else {
                result.rejectedCount += 1
                return
            }
            bucketWatermark = found.watermark
            let caches = cacheNames.map(context.cache)
            for received in context.entries(found, caches, rejectedCount: &result.rejectedCount) {
                let version = sourceVersion(received.entry.value, received.id.cache)
                remoteEntries[received.ownedKey] = WriteOrder(version: version, stamp: received.entry.stamp)
                merge(received, context, &result)
            }
        }

        _ = readBucket(bucket, now: context.now, valueBytesMax: { .max }) { id, key, info, content in
            guard let content else { return }
            let isNewer: Bool
            if let remote = remoteEntries[OwnedKey(cache: id.cache, bytes: Array(key))] {
                let version = sourceVersion(info.split(content).value, id.cache)
                isNewer = WriteOrder(version: version, stamp: info.stamp).isNewer(than: remote)
            } else {
                isNewer = info.stamp > bucketWatermark
            }
            if isNewer {
                send(id, key, info, content)
            }
        }
        return result
    }
}
