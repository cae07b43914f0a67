/// Applies the pages of a transfer to the primary-backup caches.
extension ByteStore {
    /// Applies a page that answers a ``ReplicaMachine/Question/pull(_:since:placement:)``.
    ///
    /// - Parameters:
    ///   - modes: How to apply each slot. Buckets of other slots are ignored.
    ///   - isReloadable: Returns whether a cache's values come from a data source. If two groups of peers wrote the same key of such a
    ///     cache, the later value wins, because it may have been loaded after an invalidation. In other caches the established group's
    ///     entry wins, because the other value may have been derived from a false miss.
    package func apply(
        page: UnsafeRawBufferPointer, asked: PullRequest, modes: [Slot: PageMode], isReloadable: (CacheIndex) -> Bool,
        _ context: PageContext
    ) throws(WireError) -> PageResult {
        var result = PageResult()
        result.bytes = page.count
        var caches: [CacheIndex?]?, watermarks: [CacheIndex: Stamp] = [:]
        var listed = Set<BucketIndex>()  // Used only for lookups.
        (result.slots, result.next) = try PageReader.page(page) { bucket, names in
            if caches == nil { for (name, stamp) in bucket.watermarks { if let cache = context.cache(name) { watermarks[cache] = stamp } } }
            let known = caches ?? names.map(context.cache)
            caches = known
            listed.insert(bucket.index)
            guard let slot = Slot(index: bucket.index.slot), let mode = modes[slot] else { return }
            guard context.accepts(bucket) else { return result.refused += 1 }
            let entries = context.entries(bucket, known, slot, refused: &result.refused)
            guard mode.isReplacement else { return merge(entries, mode, isReloadable, context, &result) }

            let floors = context.floors(bucket, known)
            let floor = { [watermarks, shared = bucket.floor] (cache: CacheIndex) -> Stamp in
                shared > .zero && context.isConcerned(cache, slot) ? floors[cache] ?? min(shared, watermarks[cache] ?? shared) : .zero
            }
            discardReplacedEntries(of: bucket.index, by: entries, floor: floor, mode, isReloadable, context)
            let deferredBefore = result.deferred.count
            for (entry, id) in entries { takeIn(entry, id, context, &result) }
            if result.deferred.count > deferredBefore {
                result.floors.append(PageResult.Floor(bucket: bucket.index, stamp: bucket.floor, gathered: floor))
            } else {
                raiseFloor(of: bucket.index, to: bucket.floor, gathered: floor)
            }
        }

        // A page leaves out the buckets that are empty at the source.
        for (position, slot) in asked.slots.enumerated() where position <= result.slots {
            guard let mode = modes[slot], mode.isReplacement, !isBlank(slot) else { continue }
            let covered = BucketIndex.all(of: slot).prefix(position == result.slots ? result.next : BucketIndex.perSlot)
            for bucket in covered.dropFirst(position == 0 ? asked.bucket : 0) where !listed.contains(bucket) {
                discardReplacedEntries(of: bucket, by: [], floor: { _ in .zero }, mode, isReloadable, context)
            }
        }
        return result
    }

    private func merge(
        _ entries: [(entry: WireEntry, id: KeyID)], _ mode: PageMode, _ isReloadable: (CacheIndex) -> Bool, _ context: PageContext,
        _ result: inout PageResult
    ) {
        for (entry, id) in entries where entry.stamp.clock >= mode.oldestNeeded {
            if entry.kind != .tombstone {
                if case .mergeRemovals = mode { continue }
                if case .mergeDiverged(let since) = mode {
                    guard entry.stamp.clock >= since, isReloadable(id.cache) || held(id, entry.key.bytes) == nil else { continue }
                }
            }
            takeIn(entry, id, context, &result)
        }
    }

    /// Discards the local entries of a bucket that a replacement does not keep.
    private func discardReplacedEntries(
        of bucket: BucketIndex, by entries: [(entry: WireEntry, id: KeyID)], floor: (CacheIndex) -> Stamp, _ mode: PageMode,
        _ isReloadable: (CacheIndex) -> Bool, _ context: PageContext
    ) {
        guard let slot = Slot(index: bucket.slot) else { return }
        var local: [(id: KeyID, key: HeldKey, stamp: Stamp, isRemoval: Bool)] = []
        _ = readBucket(bucket, now: context.now, withExpired: true, valueBytesMax: { 0 }) { id, key, info, _ in
            local.append((id, HeldKey(cache: id.cache, bytes: Array(key)), info.stamp, info.isTombstone && !info.isAbsence))
        }
        if local.isEmpty { return }
        var theirs: [HeldKey: Stamp] = [:]  // Used only for lookups.
        for (entry, id) in entries { theirs[HeldKey(cache: id.cache, bytes: Array(entry.key))] = entry.stamp }

        for (id, key, stamp, isRemoval) in local where context.isConcerned(id.cache, slot) && theirs[key] != stamp {
            // If the source lacks the key, its watermark tells whether it may have dropped a newer version.
            let isPossiblyCurrent = theirs[key] != nil || stamp > floor(id.cache)
            let isKept =
                switch mode {
                // The removals of another group have to carry over. A tombstone below the watermark goes, because it would admit the
                // writes between the two. A watermark cannot stand in for a version of the data source, though.
                case _ where isRemoval: isPossiblyCurrent || shared.caches.pointee.isVersioned(id.cache.value)
                case .replace(let since): stamp.clock >= since && isPossiblyCurrent
                case .replaceDiverged(let since):
                    stamp.clock >= since && isPossiblyCurrent && (theirs[key] == nil || isReloadable(id.cache))
                case .merge, .mergeDiverged, .mergeRemovals: true
                }
            if !isKept { key.bytes.withUnsafeBytes { discard(id, $0, stamped: stamp) } }
        }
    }

    /// Removes an entry without raising the watermark, which would reject the older entry that replaces it.
    private func discard(_ id: KeyID, _ key: UnsafeRawBufferPointer, stamped stamp: Stamp) {
        shard(of: id).pointee.lock.withLock { shard in
            let handle = shard.find(id, key)
            guard handle != 0, shard.entries[handle].stamp == stamp else { return }
            shard.remove(handle, isInWheel: shard.entries[handle].state.expires)
            shard.publishAge()
        }
    }
}
