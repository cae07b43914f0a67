package import PeerCacheCore
package import PeerCacheStore

extension ByteStore {
    /// Builds the batch for a pull request, reading each bucket atomically. The batch ends before the first slot that this store lacks.
    /// Returns `nil` if the store lacks the first requested slot.
    /// - Parameters:
    ///   - withExpired: Whether to include expired values. Pass `true` if the requester keeps expired values.
    ///   - since: Entries that are older than this clock reading are omitted, because the requester already has them.
    ///   - name: Returns a cache's name on the wire.
    package func transferBatch(
        _ request: PullRequest,
        now: Tick,
        withExpired: Bool = false,
        since: UInt64 = 0,
        name: (CacheIndex) -> [UInt8]
    ) -> [UInt8]? {
        var batch = BatchBuilder()
        guard let (slots, next) = fill(&batch, request, now: now, withExpired: withExpired, since: since, name: name) else { return nil }
        // Read the per-cache watermarks last, so that they cover any entry that was dropped while the batch was being built. The watermarks
        // are sent only if the requester asked for expired values.
        let watermarks = withExpired && batch.hasWatermarks ? cacheWatermarks(of: request.slots.prefix(slots + 1)) : []
        return batch.finish(slots: slots, next: next, watermarks: watermarks.map { (name($0.cache), $0.stamp) })
    }

    /// Returns the values for ``TransferBatchResult/slots`` and ``TransferBatchResult/next``.
    private func fill(
        _ batch: inout BatchBuilder,
        _ request: PullRequest,
        now: Tick,
        withExpired: Bool,
        since: UInt64,
        name: (CacheIndex) -> [UInt8]
    ) -> (slots: Int, next: Int)? {
        var bucket = request.bucket
        for (position, slot) in request.slots.enumerated() {
            while bucket < BucketIndex.perSlot {
                if batch.isFull {
                    return (position, bucket)
                }
                if let index = BucketIndex(index: slot.index * BucketIndex.perSlot + bucket) {
                    var cacheWatermarks: [(CacheIndex, Stamp)] = []
                    let bucketWatermark = readBucket(
                        index,
                        now: now,
                        withExpired: withExpired,
                        valueBytesMax: { batch.valueBytesMax },
                        cacheWatermark: { cacheWatermarks.append(($0, $1)) }
                    ) { id, key, info, value in
                        if info.stamp.clock >= since {
                            batch.add(id.cache, key, value, info) { name(id.cache) }
                        }
                    }
                    guard let bucketWatermark else {
                        return position == 0 ? nil : (position, 0)
                    }
                    batch.end(index, watermark: bucketWatermark, cacheWatermarks: cacheWatermarks, name: name)
                }
                bucket += 1
                if request.isBucketOnly {
                    return (1, 0)
                }
            }
            bucket = 0
        }
        return (request.slots.count, 0)
    }

    /// Stores another peer's entry with its original stamp, unless it is older than the local entry or the watermark.
    package func take(_ entry: WireEntry, _ id: KeyID, now: Tick) -> WriteResult {
        let ttlMilliseconds = entry.ttlMilliseconds ?? 0
        guard ttlMilliseconds < 1 << 62 else { return .discarded }
        switch entry.kind {
        case .tombstone where WireAbsence.isAbsence(by: entry.value):
            return applyAbsence(id, entry.key.bytes, stamp: entry.stamp, ttl: .milliseconds(Int64(ttlMilliseconds)), now: now)
        case .tombstone:
            return applyTombstone(
                id,
                entry.key.bytes,
                version: SourceVersion.read(entry.value),
                stamp: entry.stamp,
                keepUntil: Tick(milliseconds: entry.stamp.milliseconds + ttlMilliseconds),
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
                    ttl: entry.ttlMilliseconds.map { .milliseconds(Int64(clamping: $0)) },
                    kind: .explicit,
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
        var result = TransferBatchResult(bytes: batch.count)
        let slots = Set(request.slots.map(\.index))  // Used only for lookups.
        var caches: [CacheIndex?]?
        (result.slots, result.next) = try PayloadDecoder.transferBatch(batch) { bucket, cacheNames in
            let localCaches = caches ?? cacheNames.map(context.cache)
            caches = localCaches
            let slot = Slot(containing: bucket.index)
            guard slots.contains(slot.index), context.accepts(bucket) else {
                result.refused += 1
                return
            }
            let cacheWatermarks = context.watermarks(bucket, localCaches)
            let sourceWatermark = { (cache: CacheIndex) in
                context.isSourceAuthoritative(cache, slot) ? cacheWatermarks[cache] ?? bucket.watermark : .zero
            }
            var sourceKeys: Set<OwnedKey> = []
            let deferredBefore = result.deferred.count
            for (entry, id) in context.entries(bucket, localCaches, refused: &result.refused) {
                if isPossiblyStale {
                    sourceKeys.insert(OwnedKey(cache: id.cache, bytes: Array(entry.key)))
                }
                merge(entry, id, context, &result)
            }
            if isPossiblyStale {
                dropStaleEntries(bucket.index, now: context.now, except: sourceKeys, below: sourceWatermark)
            }
            let unknown = context.highestUnknownCacheStamp(bucket, localCaches)
            if unknown > .zero {
                raiseWatermark(of: bucket.index, to: unknown) { _ in .zero }
            }
            if result.deferred.count > deferredBefore {
                result.watermarks.append(
                    TransferBatchResult.PendingWatermark(bucket: bucket.index, stamp: bucket.watermark, cacheWatermarks: sourceWatermark)
                )
            } else {
                raiseWatermark(of: bucket.index, to: bucket.watermark, cacheWatermark: sourceWatermark)
            }
        }
        return result
    }

    func merge(_ entry: WireEntry, _ id: KeyID, _ context: BatchContext, _ result: inout TransferBatchResult) {
        if entry.kind != .deferred {
            _ = take(entry, id, now: context.now)
            return
        }
        let version = sourceVersion(entry.value, id.cache)
        if wouldAccept(id, entry.key.bytes, stamp: entry.stamp, version: version) {
            let key = OwnedKey(cache: id.cache, bytes: Array(entry.key))
            result.deferred.append(.init(key: key, stamp: entry.stamp, version: version, ttlMilliseconds: entry.ttlMilliseconds))
        } else if entryInfo(id, entry.key.bytes) == nil {
            recordFailedTransfer(of: id, now: context.now)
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
            guard isComplete(slot), let local = summary(of: other.index, now: now, isCompared: { isCompared($0, slot) }) else { return nil }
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
        var result = TransferBatchResult(bytes: batch.count)
        var remoteEntries: [OwnedKey: (stamp: Stamp, version: UInt64)] = [:]  // Used only for lookups.
        var bucketWatermark = Stamp.zero
        _ = try PayloadDecoder.transferBatch(batch) { found, cacheNames in
            guard found.index == bucket else {
                result.refused += 1
                return
            }
            bucketWatermark = found.watermark
            for (entry, id) in context.entries(found, cacheNames.map(context.cache), refused: &result.refused) {
                remoteEntries[OwnedKey(cache: id.cache, bytes: Array(entry.key))] = (entry.stamp, sourceVersion(entry.value, id.cache))
                merge(entry, id, context, &result)
            }
        }
        _ = readBucket(bucket, now: context.now, valueBytesMax: { .max }) { id, key, info, content in
            guard let content else { return }
            guard let remote = remoteEntries[OwnedKey(cache: id.cache, bytes: Array(key))] else {
                return info.stamp > bucketWatermark ? send(id, key, info, content) : ()
            }
            let version = sourceVersion(info.split(content).value, id.cache)
            if version != remote.version ? version > remote.version : info.stamp > remote.stamp {
                send(id, key, info, content)
            }
        }
        return result
    }
}
