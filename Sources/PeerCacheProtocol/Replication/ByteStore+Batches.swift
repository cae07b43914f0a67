package import PeerCacheCore
package import PeerCacheStore

/// Builds transfer batches, and merges them by keeping the newer entry for each key. Voters and anti-entropy apply batches in this way.
extension ByteStore {
    /// Entries with a longer time to live are discarded, because computing their expiry could overflow.
    private static let ttlLimit = TimeToLive(milliseconds: 1 << 62)

    /// The point at which a batch ends. The properties mean the same as in ``TransferBatchResult``.
    private struct BatchEnd {
        var finishedSlotCount: Int
        var nextBucket = 0
    }

    // MARK: Building batches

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
        since: ClockReading = .zero,
        name: (CacheIndex) -> [UInt8]
    ) -> [UInt8]? {
        var batch = BatchBuilder()
        guard let end = fill(&batch, request, now: now, withExpired: withExpired, since: since, name: name) else { return nil }

        // Read the per-cache watermarks last, so that they cover any entry that was dropped while the batch was being built. The watermarks
        // are sent only if the requester asked for expired values.
        var watermarks: [([UInt8], Stamp)] = []
        if withExpired, batch.hasWatermarks {
            // The batch may also contain some buckets of the first unfinished slot.
            let includedSlots = request.slots.prefix(end.finishedSlotCount + 1)
            watermarks = cacheWatermarks(of: includedSlots).map { (name($0.cache), $0.stamp) }
        }
        return batch.finish(finishedSlotCount: end.finishedSlotCount, nextBucket: end.nextBucket, watermarks: watermarks)
    }

    /// Adds buckets until the batch is full or the request is complete. Returns `nil` if the store lacks the first requested slot.
    private func fill(
        _ batch: inout BatchBuilder,
        _ request: PullRequest,
        now: Tick,
        withExpired: Bool,
        since: ClockReading,
        name: (CacheIndex) -> [UInt8]
    ) -> BatchEnd? {
        var bucket = request.bucket
        for (position, slot) in request.slots.enumerated() {
            while bucket < BucketIndex.perSlot {
                if batch.isFull {
                    return BatchEnd(finishedSlotCount: position, nextBucket: bucket)
                }
                if let index = BucketIndex(index: slot.index * BucketIndex.perSlot + bucket) {
                    let isStored = add(index, to: &batch, now: now, withExpired: withExpired, since: since, name: name)
                    guard isStored else {
                        return position == 0 ? nil : BatchEnd(finishedSlotCount: position)
                    }
                }
                if request.isBucketOnly {
                    return BatchEnd(finishedSlotCount: 1)
                }
                bucket += 1
            }
            bucket = 0
        }
        return BatchEnd(finishedSlotCount: request.slots.count)
    }

    /// Adds one bucket's entries and watermarks to a batch. Returns `false` if the store lacks the bucket's slot.
    private func add(
        _ bucket: BucketIndex,
        to batch: inout BatchBuilder,
        now: Tick,
        withExpired: Bool,
        since: ClockReading,
        name: (CacheIndex) -> [UInt8]
    ) -> Bool {
        var cacheWatermarks: [(CacheIndex, Stamp)] = []
        let bucketWatermark = readBucket(
            bucket,
            now: now,
            withExpired: withExpired,
            valueBytesMax: { batch.valueBytesMax },
            cacheWatermark: { cache, stamp in cacheWatermarks.append((cache, stamp)) }
        ) { id, key, info, value in
            if info.stamp.clock >= since {
                batch.add(cache: id.cache, key: key, content: value, info: info) { name(id.cache) }
            }
        }
        guard let bucketWatermark else { return false }
        batch.end(bucket, watermark: bucketWatermark, cacheWatermarks: cacheWatermarks, name: name)
        return true
    }

    // MARK: Merging batches

    /// Stores another peer's entry with its original stamp, unless it is older than the local entry or the watermark.
    package func take(_ entry: WireEntry, _ id: KeyID, now: Tick) -> WriteResult {
        let ttl = entry.ttl ?? .zero
        guard ttl < Self.ttlLimit else { return .discarded }
        switch entry.kind {
        case .tombstone where WireAbsence.isAbsence(by: entry.value):
            return applyAbsence(id, entry.key.bytes, stamp: entry.stamp, ttl: ttl.duration, now: now)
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
        var result = TransferBatchResult(receivedBytes: batch.count)
        let requestedSlots = Set(request.slots.map(\.index))  // Used only for lookups.
        // All buckets of a batch share one list of cache names, so it is resolved only once.
        var resolvedCaches: [CacheIndex?]?
        let end = try PayloadDecoder.transferBatch(batch) { bucket, cacheNames in
            let caches = resolvedCaches ?? cacheNames.map(context.cache)
            resolvedCaches = caches

            let slot = Slot(containing: bucket.index)
            guard requestedSlots.contains(slot.index), context.accepts(bucket) else {
                result.rejectedCount += 1
                return
            }
            merge(bucket, caches: caches, isPossiblyStale: isPossiblyStale, context, &result)
        }
        result.finishedSlotCount = end.finishedSlotCount
        result.nextBucket = end.nextBucket
        return result
    }

    private func merge(
        _ bucket: PayloadDecoder.Bucket,
        caches: [CacheIndex?],
        isPossiblyStale: Bool,
        _ context: BatchContext,
        _ result: inout TransferBatchResult
    ) {
        let slot = Slot(containing: bucket.index)
        let cacheWatermarks = context.watermarks(bucket, caches)
        let sourceWatermark = { (cache: CacheIndex) -> Stamp in
            guard context.isSourceAuthoritative(cache, slot) else { return .zero }
            return cacheWatermarks[cache] ?? bucket.watermark
        }

        let deferredBefore = result.deferred.count
        let entries = context.entries(bucket, caches, rejectedCount: &result.rejectedCount)
        for received in entries {
            merge(received, context, &result)
        }
        if isPossiblyStale {
            let sourceKeys = Set(entries.lazy.map(\.ownedKey))
            dropStaleEntries(bucket.index, now: context.now, except: sourceKeys, below: sourceWatermark)
        }

        let unknownCacheStamp = context.highestUnknownCacheStamp(bucket, caches)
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
                    ttl: entry.ttl
                )
            )
        } else if entryInfo(id, entry.key.bytes) == nil {
            recordFailedTransfer(of: id, now: context.now)
        }
    }

    // MARK: Anti-entropy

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
