package import PeerCacheCore
package import PeerCacheStore

/// Applies transfer batches to the primary-backup caches. When a partition heals, the group of peers that was founded first is the
/// *established* side, and the other group is the *diverged* side.
extension ByteStore {
    package static let tombstoneMilliseconds: UInt64 = 10 * 60 * 1000

    /// Applies the batch that was returned for a ``ReplicaMachine/Request/pull(_:since:placement:)``.
    ///
    /// If both sides of a partition wrote a key, the diverged side's value is dropped. That side may have computed its value after a miss
    /// on a key that did exist. A reloadable cache also drops the established side's value if it is the older of the two, because the
    /// diverged side may have invalidated that value. In a versioned cache, the higher source version wins instead. If the versions are
    /// equal, the later write wins.
    /// - Parameters:
    ///   - modes: How to apply each slot. Buckets of other slots are ignored.
    ///   - isReloadable: Returns whether a cache's values come from a data source.
    package func apply(
        batch: UnsafeRawBufferPointer,
        request: PullRequest,
        modes: [Slot: BatchMode],
        isReloadable: (CacheIndex) -> Bool,
        _ context: BatchContext
    ) throws(WireError) -> TransferBatchResult {
        var result = TransferBatchResult(bytes: batch.count)
        var caches: [CacheIndex?]?
        var watermarks: [CacheIndex: Stamp] = [:]
        var listed = Set<BucketIndex>()  // Used only for lookups.
        (result.slots, result.next) = try PayloadDecoder.transferBatch(batch) { bucket, cacheNames in
            if caches == nil {
                for (name, stamp) in bucket.watermarks {
                    if let cache = context.cache(name) {
                        watermarks[cache] = stamp
                    }
                }
            }
            let localCaches = caches ?? cacheNames.map(context.cache)
            caches = localCaches
            listed.insert(bucket.index)
            let slot = Slot(containing: bucket.index)
            guard let mode = modes[slot] else { return }
            guard context.accepts(bucket) else {
                result.refused += 1
                return
            }
            let entries = context.entries(bucket, localCaches, refused: &result.refused)
            let cacheWatermarks = context.watermarks(bucket, localCaches)
            let watermark = { [watermarks, shared = bucket.watermark] (cache: CacheIndex) -> Stamp in
                shared > .zero && context.isSourceAuthoritative(cache, slot)
                    ? cacheWatermarks[cache] ?? min(shared, watermarks[cache] ?? shared) : .zero
            }
            guard mode.isReplacement else {
                merge(entries, mode, isReloadable, context, &result)
                if case .mergeStale(_, let coverage) = mode, case .replicas = coverage {
                    // No copy has every write. The sender may have confirmed one alone, and then dropped it.
                    let coveredWatermark = { (cache: CacheIndex) in context.isCovered(cache, coverage) ? watermark(cache) : Stamp.zero }
                    let listedKeys = Set(entries.map { OwnedKey(cache: $0.id.cache, bytes: Array($0.entry.key)) })
                    dropStaleEntries(bucket.index, now: context.now, except: listedKeys, below: coveredWatermark)
                    result.watermarks.append(.init(bucket: bucket.index, stamp: bucket.watermark, cacheWatermarks: coveredWatermark))
                }
                if mode.isDiverged {
                    dropInvalidated(in: bucket.index, byGroupWith: entries, watermark: watermark, context)
                }
                return
            }

            let isInvalidated = entries.map { mode.isDiverged && mayHaveInvalidated($0.entry, $0.id) }
            let tombstones = discardReplacedEntries(of: bucket.index, by: entries, watermark: watermark, mode, isReloadable, context)
            let deferredBefore = result.deferred.count
            for ((entry, id), isInvalidated) in zip(entries, isInvalidated) {
                // A later step of the takeover may deliver an invalidated entry again, so raise the watermark to reject it.
                if isInvalidated {
                    raiseWatermark(for: id, to: entry.stamp)
                } else {
                    merge(entry, id, context, &result)
                }
            }
            let pending = TransferBatchResult.PendingWatermark(
                bucket: bucket.index,
                stamp: bucket.watermark,
                cacheWatermarks: watermark,
                tombstones: tombstones
            )
            if result.deferred.count > deferredBefore {
                result.watermarks.append(pending)
            } else {
                raiseWatermark(pending)
            }
        }

        // The sender omits its empty buckets from a batch. The local entries in those buckets must be replaced too.
        for (position, slot) in request.slots.enumerated() where position <= result.slots {
            guard let mode = modes[slot], mode.isReplacement, !isEmpty(slot) else { continue }
            let covered = BucketIndex.all(of: slot).prefix(position == result.slots ? result.next : BucketIndex.perSlot)
            for bucket in covered.dropFirst(position == 0 ? request.bucket : 0) where !listed.contains(bucket) {
                discardReplacedEntries(of: bucket, by: [], watermark: { _ in .zero }, mode, isReloadable, context)
            }
        }
        return result
    }

    /// Whether a value that was read from a ``ReplicaMachine/takeoverSource(of:)`` is still valid. The source may have missed a removal
    /// that this store knows about. This check also uses watermarks, so it can reject a value that the transfer itself would keep.
    package func wouldKeep(_ id: KeyID, _ key: RawSpan, stamp: Stamp, version: UInt64, tags: ValueTags) -> Bool {
        guard !tagLog.isRemoved(tags, in: id.cache, clock: stamp.clock) else { return false }
        return entryInfo(id, key)?.stamp == stamp || wouldAccept(id, key, stamp: stamp, version: version)
    }

    private func merge(
        _ entries: [(entry: WireEntry, id: KeyID)],
        _ mode: BatchMode,
        _ isReloadable: (CacheIndex) -> Bool,
        _ context: BatchContext,
        _ result: inout TransferBatchResult
    ) {
        for (entry, id) in entries where entry.stamp.clock >= mode.oldestNeeded {
            if entry.kind != .tombstone {
                if case .mergeRemovals = mode {
                    continue
                }
                if case .mergeStale(_, let coverage) = mode, !context.isCovered(id.cache, coverage) {
                    continue
                }
                if case .mergeDiverged(let since) = mode {
                    guard entry.stamp.clock >= since else { continue }
                    if !isVersioned(id.cache), let local = entryInfo(id, entry.key.bytes) {
                        guard isReloadable(id.cache), local.stamp != entry.stamp else { continue }
                        invalidate(id, entry.key.bytes, through: entry.stamp, context)
                        continue
                    }
                }
            }
            merge(entry, id, context, &result)
        }
    }

    /// Removes a key that both sides of a partition wrote. This is for reloadable caches. Versioned caches compare source versions instead.
    private func invalidate(_ id: KeyID, _ key: RawSpan, through stamp: Stamp, _ context: BatchContext) {
        let keep = context.now.later(by: UInt32(Self.tombstoneMilliseconds / Tick.milliseconds))
        _ = applyTombstone(id, key, stamp: stamp.successor, keepUntil: keep, now: context.now)
    }

    // MARK: Invalidations in versioned caches

    // In a versioned cache, an invalidation leaves no tombstone and only raises the watermark. Suppose that the diverged side lacks an
    // entry, and has a watermark above the entry's stamp. It may then have invalidated the entry. Such an entry is dropped, which is safe
    // because it can be reloaded.

    /// Drops the local entries that the batch's sender may have invalidated while it was on the diverged side of a partition.
    private func dropInvalidated(
        in bucket: BucketIndex,
        byGroupWith entries: [(entry: WireEntry, id: KeyID)],
        watermark: (CacheIndex) -> Stamp,
        _ context: BatchContext
    ) {
        let sourceEntries = Set(
            entries.lazy.filter { self.isVersioned($0.id.cache) }.map { OwnedKey(cache: $0.id.cache, bytes: Array($0.entry.key)) }
        )
        for local in localEntries(of: bucket, context)
        where isVersioned(local.id.cache) && !local.isRemoval && !sourceEntries.contains(local.key) {
            local.key.bytes.withUnsafeBytes { _ = drop(local.id, $0.bytes, below: watermark(local.id.cache)) }
        }
    }

    /// Whether this peer may have invalidated the entry. This peer is on the diverged side, and the entry comes from the established side.
    private func mayHaveInvalidated(_ entry: WireEntry, _ id: KeyID) -> Bool {
        guard isVersioned(id.cache), entry.kind != .tombstone, entryInfo(id, entry.key.bytes) == nil else { return false }
        return entry.stamp < invalidationWatermark(of: id)
    }

    // MARK: Replacements

    private func localEntries(of bucket: BucketIndex, _ context: BatchContext) -> [LocalEntry] {
        var local: [LocalEntry] = []
        _ = readBucket(bucket, now: context.now, withExpired: true, valueBytesMax: { 0 }) { id, key, info, _ in
            let key = OwnedKey(cache: id.cache, bytes: Array(key))
            local.append(LocalEntry(id: id, key: key, stamp: info.stamp, isRemoval: info.isTombstone && !info.isAbsence))
        }
        return local
    }

    /// Discards the local values in this bucket that are replaced by the sender's data.
    /// - Returns: The tombstones to discard after applying the sender's watermark. If a tombstone stayed, the store would check writes to
    ///   its key against the tombstone instead of the watermark. It could then accept a write that is older than the watermark.
    @discardableResult
    private func discardReplacedEntries(
        of bucket: BucketIndex,
        by entries: [(entry: WireEntry, id: KeyID)],
        watermark: (CacheIndex) -> Stamp,
        _ mode: BatchMode,
        _ isReloadable: (CacheIndex) -> Bool,
        _ context: BatchContext
    ) -> [LocalEntry] {
        let local = localEntries(of: bucket, context)
        guard !local.isEmpty else { return [] }
        let slot = Slot(containing: bucket)
        var sourceEntries: [OwnedKey: Stamp] = [:]  // Used only for lookups.
        // A value stays until its large successor has been fetched. The sender may crash before that, without having acknowledged it.
        var awaitingSuccessor: Set<OwnedKey> = []  // Used only for lookups.
        for (entry, id) in entries {
            let key = OwnedKey(cache: id.cache, bytes: Array(entry.key))
            sourceEntries[key] = entry.stamp
            guard entry.kind == .deferred else { continue }
            if wouldAccept(id, entry.key.bytes, stamp: entry.stamp, version: sourceVersion(entry.value, id.cache)) {
                awaitingSuccessor.insert(key)
            }
        }

        var tombstones: [LocalEntry] = []
        for entry in local where context.isSourceAuthoritative(entry.id.cache, slot) && sourceEntries[entry.key] != entry.stamp {
            let cache = entry.id.cache
            let isListed = sourceEntries[entry.key] != nil
            // If the sender lacks the key and its watermark has reached the local entry's stamp, it may have dropped a newer entry.
            let isPossiblyCurrent = isListed || entry.stamp > watermark(cache)
            // Keep a tombstone that may be current, so that the removal survives the merge. In a versioned cache, keep every tombstone,
            // because a tombstone has a source version and a watermark does not.
            if entry.isRemoval {
                if !isPossiblyCurrent, !isVersioned(cache) {
                    tombstones.append(entry)
                }
                continue
            }
            let shouldKeep =
                switch mode {
                case .replace(let since):
                    (entry.stamp.clock >= since && isPossiblyCurrent) || awaitingSuccessor.contains(entry.key)
                case .replaceDiverged(let since):
                    entry.stamp.clock >= since && isPossiblyCurrent && (!isListed || isReloadable(cache) || isVersioned(cache))
                case .merge, .mergeStale, .mergeDiverged, .mergeRemovals:
                    true
                }
            if !shouldKeep {
                discard(entry)
            } else if mode.isDiverged, isListed, !isVersioned(cache) {
                entry.key.bytes.withUnsafeBytes { invalidate(entry.id, $0.bytes, through: entry.stamp, context) }
            }
        }
        return tombstones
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

/// A snapshot of a local entry, taken when a transfer batch arrives.
struct LocalEntry {
    let id: KeyID
    let key: OwnedKey
    let stamp: Stamp
    let isRemoval: Bool
}
