package import PeerCacheCore
package import PeerCacheStore

/// What the store must know about the caches and the placement to apply a transfer batch from another peer.
package struct BatchContext {
    /// Returns the local cache with this name. Entries of unknown caches are skipped.
    package var cache: (_ name: UnsafeRawBufferPointer) -> CacheIndex?
    /// Whether this peer stores this cache's entries in this slot.
    package var isReplica: (CacheIndex, Slot) -> Bool
    /// Whether the sender's data is authoritative for the cache. If it is not, this peer ignores the sender's watermarks, and keeps local
    /// entries that the sender lacks.
    package var isSourceAuthoritative: (CacheIndex, Slot) -> Bool
    /// Whether a stale sender may contribute to the cache.
    package var isCovered: (CacheIndex, StaleCoverage) -> Bool = { _, _ in false }
    package var hash: (CacheIndex, UnsafeRawBufferPointer) -> UInt64
    /// Returns `false` for a stamp that is too far in the future.
    package var accepts: (Stamp) -> Bool
    package var now: Tick
    /// Whether entries of unknown caches raise their bucket's watermark, as if they had been stored and evicted. Voters set this.
    package var evictsUnknownCaches: Bool

    package init(
        cache: @escaping (UnsafeRawBufferPointer) -> CacheIndex?,
        isReplica: @escaping (CacheIndex, Slot) -> Bool,
        isSourceAuthoritative: @escaping (CacheIndex, Slot) -> Bool = { _, _ in true },
        hash: @escaping (CacheIndex, UnsafeRawBufferPointer) -> UInt64,
        accepts: @escaping (Stamp) -> Bool,
        now: Tick,
        evictsUnknownCaches: Bool = false
    ) {
        self.cache = cache
        self.isReplica = isReplica
        self.hash = hash
        self.accepts = accepts
        self.now = now
        self.evictsUnknownCaches = evictsUnknownCaches
        self.isSourceAuthoritative = isSourceAuthoritative
    }

    func accepts(_ bucket: PayloadDecoder.Bucket) -> Bool {
        accepts(bucket.watermark) && bucket.cacheWatermarks.allSatisfy { accepts($0.stamp) }
    }

    /// Returns the batch's per-cache watermarks. The sender includes one for each cache that it is still fetching. A voter gets an empty
    /// result, because voters use the bucket's watermark, which is at least as high as the per-cache ones.
    func watermarks(_ bucket: PayloadDecoder.Bucket, _ caches: [CacheIndex?]) -> [CacheIndex: Stamp] {
        guard !evictsUnknownCaches else { return [:] }
        return bucket.cacheWatermarks.reduce(into: [:]) { cacheWatermarks, found in
            if let cache = caches[found.cache] {
                cacheWatermarks[cache] = found.stamp
            }
        }
    }

    /// Returns the highest stamp of any entry in the bucket that belongs to an unknown cache.
    fileprivate func highestUnknownCacheStamp(_ bucket: PayloadDecoder.Bucket, _ caches: [CacheIndex?]) -> Stamp {
        guard evictsUnknownCaches else { return .zero }
        return bucket.entries.reduce(.zero) { caches[$1.cache] == nil && accepts($1.stamp) ? max($0, $1.stamp) : $0 }
    }

    /// Returns the bucket's entries that this peer should store, oldest first. An entry may expire or be evicted as soon as it is stored,
    /// which raises the watermark. If older entries came after it, the watermark would reject them.
    func entries(_ bucket: PayloadDecoder.Bucket, _ caches: [CacheIndex?], refused: inout Int) -> [(entry: WireEntry, id: KeyID)] {
        bucket.entries.sorted { $0.stamp < $1.stamp }.compactMap { entry in
            guard let cache = caches[entry.cache], isReplica(cache, Slot(containing: bucket.index)) else { return nil }
            let id = KeyID(hash: hash(cache, entry.key), cache: cache)
            guard id.bucket == bucket.index, accepts(entry.stamp) else {
                refused += 1
                return nil
            }
            return (entry, id)
        }
    }
}

/// The result of applying a transfer batch, including the work that is left for the driver.
package struct TransferBatchResult {
    package struct Deferred {
        package var key: OwnedKey
        package var stamp: Stamp
        package var version: UInt64
        /// The time to live, measured from the stamp, or `nil` for none. It is saved here because the value is fetched later, and that
        /// response has no time to live if the value has expired.
        package var ttlMilliseconds: UInt64?
    }

    package struct PendingWatermark {
        var bucket: BucketIndex
        var stamp: Stamp
        var cacheWatermarks: (CacheIndex) -> Stamp
        /// The local tombstones to discard after the watermark has been raised.
        var tombstones: [LocalEntry] = []
    }

    /// `slots` is the number of requested slots that are finished. `next` is the first bucket that is still missing from the next slot.
    package var slots = 0
    package var next = 0
    package var bytes = 0
    /// The newer values that were too large for the batch, and must be fetched individually.
    package var deferred: [Deferred] = []
    /// The watermarks to raise with ``ByteStore/raiseWatermark(_:)`` after the deferred values have arrived.
    package var watermarks: [PendingWatermark] = []
    /// The number of entries and buckets that were rejected, because they had a stamp too far in the future or were in the wrong slot.
    package var refused = 0
}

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
