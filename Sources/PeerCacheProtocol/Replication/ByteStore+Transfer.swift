package import PeerCacheCore
package import PeerCacheStore

/// Applies transfer batches to the primary-backup caches. When a partition heals, the group of peers that was founded first is the
/// *established* side, and the other group is the *diverged* side.
extension ByteStore {
    /// How long a tombstone is kept. By then, any replica that missed the removal has been repaired.
    package static let tombstoneLifetime = TimeSpan.seconds(10 * 60)

    /// One bucket of a batch, translated to this peer's caches.
    private struct ReceivedBucket {
        let index: BucketIndex
        let mode: BatchMode
        var entries: [BatchEntry] = []
        /// The entries that the sender has omitted, because this peer had them.
        var omitted: [LocalEntry] = []
        /// The sender's watermark for the whole bucket.
        var watermark = Stamp.zero
        /// Returns the sender's watermark for one cache in this bucket.
        var cacheWatermark: (CacheIndex) -> Stamp = { _ in .zero }
    }

    /// Applies the batch that was returned for a ``ReplicaMachine/Request/pull(_:since:placement:)``.
    ///
    /// If both sides of a partition wrote a key, the diverged side's value is dropped. That side may have computed its value after a miss
    /// on a key that did exist. A reloadable cache also drops the established side's value if it is the older of the two, because the
    /// diverged side may have invalidated that value. In a versioned cache, the higher source version wins instead. If the versions are
    /// equal, the later write wins.
    /// - Parameters:
    ///   - modes: How to apply each slot. Buckets of other slots are ignored.
    ///   - held: The entries whose checksums the request carried.
    ///   - isReloadable: Returns whether a cache's values come from a data source.
    package func apply(
        batch: UnsafeRawBufferPointer,
        request: PullRequest,
        modes: [Slot: BatchMode],
        held: HeldEntries = HeldEntries(),
        isReloadable: (CacheIndex) -> Bool,
        _ context: BatchContext
    ) throws(WireError) -> TransferBatchResult {
        var result = TransferBatchResult(receivedBytes: batch.count)
        // All buckets of a batch share one list of cache names and one list of watermark limits, so each is resolved only once.
        var resolvedCaches: [CacheIndex?]?
        var watermarkLimits: [CacheIndex: Stamp] = [:]
        var listed = Set<BucketIndex>()  // Used only for lookups.
        let end = try PayloadDecoder.transferBatch(batch) { bucket, cacheNames in
            if resolvedCaches == nil {
                watermarkLimits = context.watermarkLimits(bucket)
            }
            let caches = resolvedCaches ?? cacheNames.map(context.cache)
            resolvedCaches = caches
            listed.insert(bucket.index)

            guard let mode = modes[Slot(containing: bucket.index)] else { return }
            guard context.accepts(bucket) else {
                result.rejectedCount += 1
                return
            }
            let entries = context.entries(bucket, caches, rejectedCount: &result.rejectedCount)
            let received = ReceivedBucket(
                index: bucket.index,
                mode: mode,
                entries: entries,
                omitted: bucket.isUnchanged ? held.entries[bucket.index, default: []] : [],
                watermark: bucket.watermark,
                cacheWatermark: context.sourceWatermarks(bucket, caches, limits: watermarkLimits)
            )
            if mode.isReplacement {
                replace(with: received, isReloadable: isReloadable, context, &result)
            } else {
                merge(received, isReloadable: isReloadable, context, &result)
            }
            adoptRemovalHistory(of: received, context)
        }
        result.finishedSlotCount = end.finishedSlotCount
        result.nextBucket = end.nextBucket

        replaceOmittedBuckets(listed: listed, request: request, modes: modes, result: result, isReloadable: isReloadable, context)
        return result
    }

    private func adoptRemovalHistory(of bucket: ReceivedBucket, _ context: BatchContext) {
        let isFromDivergedSide = !bucket.mode.isReplacement && context.unseenRemovals[Slot(containing: bucket.index)] != nil
        for received in bucket.entries {
            let entry = received.entry
            removalHistory.record(received.id, entry.key, removedAt: Stamp(clock: entry.lastRemoval, origin: 0))

            // A removal that lost against a newer tombstone has taken effect too. If a value remains, a later step may still overrule it.
            guard isFromDivergedSide, received.isRemoval, !entry.stamp.isReplay else { continue }
            guard let local = entryInfo(received.id, entry.key.bytes), local.kind == .removal else { continue }
            removalHistory.record(received.id, entry.key, removedAt: entry.stamp)
        }
    }

    /// The sender omits its empty buckets from a batch. The local entries in those buckets must be replaced too.
    private func replaceOmittedBuckets(
        listed: Set<BucketIndex>,
        request: PullRequest,
        modes: [Slot: BatchMode],
        result: TransferBatchResult,
        isReloadable: (CacheIndex) -> Bool,
        _ context: BatchContext
    ) {
        for (position, slot) in request.slots.enumerated() where position <= result.finishedSlotCount {
            guard let mode = modes[slot], mode.isReplacement, let occupied = occupiedBuckets(of: slot) else { continue }
            // The batch may cover only a part of its first and last slots.
            let firstBucket = position == 0 ? request.bucket : 0
            let endBucket = position == result.finishedSlotCount ? result.nextBucket : BucketIndex.perSlot
            for offset in stride(from: firstBucket, to: endBucket, by: 1) {
                guard let bucket = BucketIndex(index: slot.index * BucketIndex.perSlot + offset) else { continue }
                guard occupied.contains(bucket), !listed.contains(bucket) else { continue }
                discardEntries(replacedBy: ReceivedBucket(index: bucket, mode: mode), isReloadable: isReloadable, context)
            }
        }
    }

    /// Whether a value that was read from a ``TakeoverSources/source(of:)`` is still valid. The source may have missed a removal
    /// that this store knows about. This check also uses watermarks, so it can reject a value that the transfer itself would keep.
    package func wouldKeep(_ id: KeyID, _ key: RawSpan, stamp: Stamp, version: UInt64, tags: ValueTags) -> Bool {
        guard !tagLog.isRemoved(tags, in: id.cache, clock: stamp.clock) else { return false }
        return entryInfo(id, key)?.stamp == stamp || wouldAccept(id, key, stamp: stamp, version: version)
    }

    // MARK: Merges

    private func merge(
        _ bucket: ReceivedBucket,
        isReloadable: (CacheIndex) -> Bool,
        _ context: BatchContext,
        _ result: inout TransferBatchResult
    ) {
        for received in bucket.entries where received.entry.stamp.clock >= bucket.mode.oldestNeeded {
            if let stamp = overruledStamp(for: received, mode: bucket.mode, context) {
                result.overruled.append(overrule(received.id, received.ownedKey, writtenAt: stamp, now: context.now))
                continue
            }
            switch mergeAction(for: received, mode: bucket.mode, isReloadable: isReloadable, context) {
            case .merge:
                merge(received, context, &result)
            case .invalidate:
                let entry = received.entry
                invalidate(received.id, entry.key.bytes, through: entry.stamp, now: context.now)
            case .skip:
                break
            }
        }

        if case .mergeStale(_, let coverage) = bucket.mode, case .replicas = coverage {
            // No copy has every write. The sender may have confirmed one alone, and then dropped it.
            let coveredWatermark = { [cacheWatermark = bucket.cacheWatermark] (cache: CacheIndex) -> Stamp in
                context.isCovered(cache, coverage) ? cacheWatermark(cache) : .zero
            }
            let listedKeys = Set(bucket.entries.map(\.ownedKey))
            dropStaleEntries(bucket.index, now: context.now, except: listedKeys, below: coveredWatermark)
            result.watermarks.append(
                TransferBatchResult.PendingWatermark(bucket: bucket.index, stamp: bucket.watermark, cacheWatermarks: coveredWatermark)
            )
        }
        if bucket.mode.isDiverged {
            dropEntries(invalidatedBy: bucket, context)
        }
    }

    private enum MergeAction {
        /// Keep the newer of the received entry and the local entry.
        case merge
        /// Remove the key, because either value may be outdated.
        case invalidate
        case skip
    }

    private func mergeAction(
        for received: BatchEntry,
        mode: BatchMode,
        isReloadable: (CacheIndex) -> Bool,
        _ context: BatchContext
    ) -> MergeAction {
        let entry = received.entry
        let cache = received.id.cache
        if entry.kind == .tombstone {
            return .merge
        }

        switch mode {
        case .mergeRemovals:
            return .skip
        case .mergeStale(_, let coverage):
            return context.isCovered(cache, coverage) ? .merge : .skip
        case .mergeDiverged(let since):
            guard entry.stamp.clock >= since, !mayHaveInvalidated(entry, received.id, context) else { return .skip }
            guard !isVersioned(cache), let local = entryInfo(received.id, entry.key.bytes) else { return .merge }
            // Both sides of the partition have an entry for the key.
            guard isReloadable(cache), local.stamp != entry.stamp else { return .skip }
            return .invalidate
        case .merge, .replace, .replaceDiverged:
            return .merge
        }
    }

    // MARK: Invalidations in versioned caches

    // In a versioned cache, an invalidation leaves no tombstone and only raises the watermark. Suppose that the diverged side lacks an
    // entry, and has a watermark above the entry's stamp. It may then have invalidated the entry. Such an entry is dropped, which is safe
    // because it can be reloaded.

    /// Drops the local entries that the batch's sender may have invalidated while it was on the diverged side of a partition.
    private func dropEntries(invalidatedBy bucket: ReceivedBucket, _ context: BatchContext) {
        let versionedEntries = bucket.entries.filter { isVersioned($0.id.cache) }
        let sourceKeys = Set(versionedEntries.map(\.ownedKey))
        for local in localEntries(of: bucket.index, context) {
            guard isVersioned(local.id.cache), !local.isRemoval, !sourceKeys.contains(local.key) else { continue }
            let watermark = bucket.cacheWatermark(local.id.cache)
            let limit = mayBeUnseenInvalidation(watermark, of: local.id, context) ? local.stamp.successor : watermark
            local.key.bytes.withUnsafeBytes { key in
                _ = drop(local.id, key.bytes, below: limit)
            }
        }
    }

    /// Whether this peer may have invalidated an entry that comes from the other side of a partition.
    private func mayHaveInvalidated(_ entry: WireEntry, _ id: KeyID, _ context: BatchContext) -> Bool {
        guard isVersioned(id.cache), entry.kind != .tombstone, entryInfo(id, entry.key.bytes) == nil else { return false }
        let watermark = invalidationWatermark(of: id)
        return entry.stamp < watermark || mayBeUnseenInvalidation(watermark, of: id, context)
    }

    // MARK: Replacements

    private func replace(
        with bucket: ReceivedBucket,
        isReloadable: (CacheIndex) -> Bool,
        _ context: BatchContext,
        _ result: inout TransferBatchResult
    ) {
        // Check this first, because it depends on the local entries that are about to be discarded.
        let invalidated = bucket.entries.map { bucket.mode.isDiverged && mayHaveInvalidated($0.entry, $0.id, context) }
        let overruledStamps: [Stamp?] = bucket.entries.map { received in
            overruledStamp(for: received, mode: bucket.mode, context)
        }
        let tombstones = discardEntries(replacedBy: bucket, isReloadable: isReloadable, context)

        let deferredBefore = result.deferred.count
        for (index, received) in bucket.entries.enumerated() {
            if invalidated[index] {
                // A later step of the takeover may deliver an invalidated entry again, so raise the watermark to reject it.
                raiseWatermark(for: received.id, to: received.entry.stamp)
            } else if let stamp = overruledStamps[index] {
                result.overruled.append(overrule(received.id, received.ownedKey, writtenAt: stamp, now: context.now))
            } else {
                merge(received, context, &result)
            }
        }

        guard bucket.watermark > .zero || !tombstones.isEmpty else { return }
        let pending = TransferBatchResult.PendingWatermark(
            bucket: bucket.index,
            stamp: bucket.watermark,
            cacheWatermarks: bucket.cacheWatermark,
            tombstones: tombstones
        )
        if result.deferred.count > deferredBefore {
            result.watermarks.append(pending)
        } else {
            raiseWatermark(pending)
        }
    }

    private func localEntries(of bucket: BucketIndex, _ context: BatchContext) -> [LocalEntry] {
        var local: [LocalEntry] = []
        _ = readBucket(bucket, now: context.now, withExpired: true, valueBytesMax: { 0 }) { id, key, info, _ in
            local.append(LocalEntry(id, key, info))
        }
        return local
    }

    /// Discards the local values in this bucket that are replaced by the sender's data.
    /// - Returns: The tombstones to discard after applying the sender's watermark. If a tombstone stayed, the store would check writes to
    ///   its key against the tombstone instead of the watermark. It could then accept a write that is older than the watermark.
    @discardableResult
    private func discardEntries(
        replacedBy bucket: ReceivedBucket,
        isReloadable: (CacheIndex) -> Bool,
        _ context: BatchContext
    ) -> [LocalEntry] {
        let local = localEntries(of: bucket.index, context)
        let isUnchanged = local.elementsEqual(bucket.omitted) { $0.stamp == $1.stamp && $0.key == $1.key }
        guard !local.isEmpty, !isUnchanged else { return [] }
        let slot = Slot(containing: bucket.index)
        let source = sourceKeys(of: bucket)

        var tombstones: [LocalEntry] = []
        for entry in local {
            let cache = entry.id.cache
            let sourceStamp = source.stamps[entry.key]
            guard context.isSourceAuthoritative(cache, slot), sourceStamp != entry.stamp else { continue }

            let isListed = sourceStamp != nil
            // If the sender lacks the key and its watermark has reached the local entry's stamp, it may have dropped a newer entry.
            let isPossiblyCurrent = isListed || entry.stamp > bucket.cacheWatermark(cache)
            // Keep a tombstone that may be current, so that the removal survives the merge. In a versioned cache, keep every tombstone,
            // because a tombstone has a source version and a watermark does not.
            if entry.isRemoval {
                if !isPossiblyCurrent, !isVersioned(cache) {
                    tombstones.append(entry)
                }
                continue
            }

            switch bucket.mode {
            case .replace(let since):
                let isRecent = entry.stamp.clock >= since && isPossiblyCurrent
                if !isRecent, !source.awaitingSuccessor.contains(entry.key) {
                    discard(entry)
                }
            case .replaceDiverged(let since):
                let isRecent = entry.stamp.clock >= since && isPossiblyCurrent
                if !isRecent {
                    discard(entry)
                } else if isListed {
                    resolveConflict(over: entry, isReloadable: isReloadable, context)
                } else if mayBeUnseenInvalidation(bucket.cacheWatermark(cache), of: entry.id, context) {
                    discard(entry)
                }
            case .merge, .mergeStale, .mergeDiverged, .mergeRemovals:
                break  // These modes replace nothing.
            }
        }
        return tombstones
    }

    /// Handles a local value from the diverged side, for a key that the established side also has.
    private func resolveConflict(over entry: LocalEntry, isReloadable: (CacheIndex) -> Bool, _ context: BatchContext) {
        // In a versioned cache, the store compares the source versions when the established side's entry is merged.
        guard !isVersioned(entry.id.cache) else { return }
        if isReloadable(entry.id.cache) {
            entry.key.bytes.withUnsafeBytes { invalidate(entry.id, $0.bytes, through: entry.stamp, now: context.now) }
        } else {
            discard(entry)
        }
    }

    /// The keys that the sender has in one bucket. The collections are used only for lookups.
    private struct SourceKeys {
        var stamps: [OwnedKey: Stamp] = [:]
        /// The keys whose newer value is too large for the batch. The local value stays until that value has been fetched, because the
        /// sender may crash before that, without having acknowledged it.
        var awaitingSuccessor: Set<OwnedKey> = []
    }

    private func sourceKeys(of bucket: ReceivedBucket) -> SourceKeys {
        var keys = SourceKeys()
        for entry in bucket.omitted {
            keys.stamps[entry.key] = entry.stamp
        }
        for received in bucket.entries {
            let entry = received.entry
            let key = received.ownedKey
            keys.stamps[key] = entry.stamp

            guard entry.kind == .deferred else { continue }
            let version = sourceVersion(entry.value, received.id.cache)
            if wouldAccept(received.id, entry.key.bytes, stamp: entry.stamp, version: version) {
                keys.awaitingSuccessor.insert(key)
            }
        }
        return keys
    }

    /// Applies the sender's watermark to a bucket whose entries have all arrived.
    package func raiseWatermark(_ watermark: TransferBatchResult.PendingWatermark) {
        raiseWatermark(of: watermark.bucket, to: watermark.stamp, cacheWatermark: watermark.cacheWatermarks)
        watermark.tombstones.forEach(discard)
    }

    private func discard(_ entry: LocalEntry) {
        entry.key.bytes.withUnsafeBytes { discard(entry.id, $0, stamp: entry.stamp) }
    }
}
