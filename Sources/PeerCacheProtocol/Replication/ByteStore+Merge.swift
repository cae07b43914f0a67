package import PeerCacheCore
package import PeerCacheStore

/// Merges transfer batches by keeping the newer entry for each key. Voters and anti-entropy apply batches in this way.
extension ByteStore {
    /// Entries with a longer time to live are discarded, because computing their expiry could overflow.
    private static let ttlLimit = TimeToLive(milliseconds: 1 << 62)

    /// Stores another peer's entry with its original stamp, unless it is older than the local entry or the watermark.
    package func take(_ entry: WireEntry, _ id: KeyID, now: Tick) -> WriteResult {
        let ttl = entry.ttl ?? .zero
        guard ttl < Self.ttlLimit else { return .discarded }
        switch entry.kind {
        case .tombstone where WireAbsence.isAbsence(by: entry.value):
            return entry.tags.bytes.withUnsafeBytes { tags in
                applyAbsence(id, entry.key.bytes, tags: tags, stamp: entry.stamp, ttl: ttl.duration, now: now)
            }
        case .tombstone:
            return applyTombstone(
                id,
                entry.key.bytes,
                version: SourceVersion.read(entry.value),
                stamp: entry.stamp,
                keepUntil: Tick(at: entry.stamp.time + ttl),
                now: now
            )
        case .value:
            return entry.tags.bytes.withUnsafeBytes { tags in
                apply(
                    id,
                    entry.key.bytes,
                    value: entry.value.bytes,
                    tags: tags,
                    stamp: entry.stamp,
                    ttl: entry.ttl?.duration,
                    kind: entry.isLoaded ? .transferredFill : .explicit,
                    now: now
                )
            }
        case .deferred:
            return .discarded
        }
    }

    /// Merges a requested batch, keeping the newer entry for each key. Then raises each bucket's watermark to the sender's watermark. If
    /// the sender has dropped an entry and that entry arrives here late, the watermark rejects it.
    /// - Parameters:
    ///   - request: The request that the batch answers. Buckets of slots that were not requested are rejected.
    ///   - isPossiblyStale: If true, a local entry is dropped if the sender lacks it and has a watermark above its stamp.
    package func merge(
        _ batch: UnsafeRawBufferPointer,
        request: PullRequest,
        isPossiblyStale: Bool,
        _ context: BatchContext
    ) throws(WireError) -> TransferBatchResult {
        var result = TransferBatchResult(receivedBytes: batch.count)
        let requestedSlots = Set(request.slots.map(\.index))  // Used only for lookups.
        // All buckets of a batch share its cache names and watermark limits, so those are resolved only once.
        var resolvedCaches: [CacheIndex?]?
        var resolvedLimits: [CacheIndex: Stamp]?
        let end = try PayloadDecoder.transferBatch(batch) { bucket, cacheNames in
            let caches = resolvedCaches ?? cacheNames.map(context.cache)
            resolvedCaches = caches
            let limits = resolvedLimits ?? context.watermarkLimits(bucket)
            resolvedLimits = limits

            let slot = Slot(containing: bucket.index)
            guard requestedSlots.contains(slot.index), context.accepts(bucket) else {
                result.rejectedCount += 1
                return
            }
            merge(bucket, caches: caches, limits: limits, isPossiblyStale: isPossiblyStale, context, &result)
        }
        result.finishedSlotCount = end.finishedSlotCount
        result.nextBucket = end.nextBucket
        return result
    }

    private func merge(
        _ bucket: PayloadDecoder.Bucket,
        caches: [CacheIndex?],
        limits: [CacheIndex: Stamp],
        isPossiblyStale: Bool,
        _ context: BatchContext,
        _ result: inout TransferBatchResult
    ) {
        let sourceWatermark = context.sourceWatermarks(bucket, caches, limits: limits)
        let deferredBefore = result.deferred.count
        let entries = context.entries(bucket, caches, rejectedCount: &result.rejectedCount)
        for received in entries {
            merge(received, context, &result)
        }
        if isPossiblyStale {
            let sourceKeys = Set(entries.lazy.map(\.ownedKey))
            dropStaleEntries(bucket.index, now: context.now, except: sourceKeys, below: sourceWatermark)
        }

        // The sender's shared watermark may stand for entries of any cache, including those that are not registered here.
        let unknownCacheStamp = context.highestUnknownCacheStamp(bucket, caches)
        raiseUnregisteredWatermark(of: bucket.index, to: max(unknownCacheStamp, bucket.watermark), isKnown: context.isStrict)
        if unknownCacheStamp > .zero {
            raiseWatermark(of: bucket.index, to: unknownCacheStamp) { _ in .zero }
        }
        if result.deferred.count > deferredBefore {
            result.watermarks.append(
                TransferBatchResult.PendingWatermark(bucket: bucket.index, stamp: bucket.watermark, cacheWatermarks: sourceWatermark)
            )
        } else {
            raiseWatermark(of: bucket.index, to: bucket.watermark, cacheWatermark: sourceWatermark)
        }
    }

    /// Stores one entry. If the batch only announces the value, adds it to the values that the driver must fetch.
    func merge(_ received: BatchEntry, _ context: BatchContext, _ result: inout TransferBatchResult) {
        let entry = received.entry
        let id = received.id
        if entry.kind != .deferred {
            _ = take(entry, id, now: context.now)
            return
        }
        let version = sourceVersion(entry.value, id.cache)
        if wouldAccept(id, entry.key.bytes, stamp: entry.stamp, version: version) {
            result.deferred.append(
                TransferBatchResult.Deferred(
                    key: received.ownedKey,
                    stamp: entry.stamp,
                    version: version,
                    ttl: entry.ttl,
                    isLoaded: entry.isLoaded
                )
            )
        } else if entryInfo(id, entry.key.bytes) == nil {
            recordFailedTransfer(of: id, now: context.now)
        }
    }
}
