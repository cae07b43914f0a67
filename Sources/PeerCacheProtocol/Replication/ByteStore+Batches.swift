package import PeerCacheCore
package import PeerCacheStore

/// Builds the transfer batches with which this peer answers pull requests.
extension ByteStore {
    /// The point at which a batch ends. The properties mean the same as in ``TransferBatchResult``.
    private struct BatchEnd {
        var finishedSlotCount: Int
        var nextBucket = 0
    }

    /// Describes which entries of the requested buckets belong in a batch.
    private struct Selection {
        let now: Tick
        let withExpired: Bool
        let since: ClockReading
        let skipped: SkippedCaches
        /// The position in the request of the slot that is being read.
        var position = 0

        func isSkipped(_ cache: CacheIndex) -> Bool {
            skipped.contains(cache, at: position)
        }
    }

    /// Builds the batch for a pull request, reading each bucket atomically. The batch ends before the first slot that this store lacks.
    /// Returns `nil` if the store lacks the first requested slot.
    /// - Parameters:
    ///   - withExpired: Whether to include expired values. Pass `true` if the requester keeps expired values.
    ///   - since: Entries that are older than this clock reading are omitted, because the requester already has them.
    ///   - name: Returns a cache's name on the wire. A cache whose name is empty is left out.
    package func transferBatch(
        _ request: PullRequest,
        now: Tick,
        withExpired: Bool = false,
        since: ClockReading = .zero,
        skipped: SkippedCaches = SkippedCaches(),
        isStrict: (CacheIndex) -> Bool = { _ in false },
        name: (CacheIndex) -> [UInt8]
    ) -> [UInt8]? {
        var batch = BatchBuilder()
        let selection = Selection(now: now, withExpired: withExpired, since: since, skipped: skipped)
        let end = fill(&batch, request, selection, isStrict: isStrict, name: name)
        guard let end else { return nil }

        // Read the per-cache watermarks last, so that they cover any entry that was dropped while the batch was being built. The watermarks
        // are sent only if the requester asked for expired values.
        var watermarks: [([UInt8], Stamp)] = []
        var strictWatermarks: [([UInt8], Stamp)] = []
        if withExpired, batch.hasWatermarks {
            // The batch may also contain some buckets of the first unfinished slot.
            let includedSlots = request.slots.prefix(end.finishedSlotCount + 1)
            for (cache, stamp) in cacheWatermarks(of: includedSlots) where !name(cache).isEmpty {
                if isStrict(cache) {
                    strictWatermarks.append((name(cache), stamp))
                } else {
                    watermarks.append((name(cache), stamp))
                }
            }
        }
        return batch.finish(
            finishedSlotCount: end.finishedSlotCount,
            nextBucket: end.nextBucket,
            watermarks: watermarks,
            strictWatermarks: strictWatermarks
        )
    }

    /// Adds buckets until the batch is full or the request is complete. Returns `nil` if the store lacks the first requested slot.
    private func fill(
        _ batch: inout BatchBuilder,
        _ request: PullRequest,
        _ selection: Selection,
        isStrict: (CacheIndex) -> Bool,
        name: (CacheIndex) -> [UInt8]
    ) -> BatchEnd? {
        var selection = selection
        var bucket = request.bucket
        var checksums = request.checksums[...]
        for (position, slot) in request.slots.enumerated() {
            selection.position = position
            guard let occupied = occupiedBuckets(of: slot) else {
                return position == 0 ? nil : BatchEnd(finishedSlotCount: position)
            }
            while bucket < BucketIndex.perSlot {
                let isPastChecksums = checksums.isEmpty && !request.checksums.isEmpty
                if batch.isFull || isPastChecksums {
                    return BatchEnd(finishedSlotCount: position, nextBucket: bucket)
                }
                let checksum = checksums.popFirst() ?? HeldEntries.noChecksum
                if let index = BucketIndex(index: slot.index * BucketIndex.perSlot + bucket), occupied.contains(index) {
                    let isUnchanged = add(index, to: &batch, ifMatching: checksum, selection, isStrict: isStrict, name: name)
                    let isStored = isUnchanged || add(index, to: &batch, selection, name: name)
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

    /// Adds only a bucket's watermarks to a batch, if its entries match the requester's checksum. Returns whether they do.
    private func add(
        _ bucket: BucketIndex,
        to batch: inout BatchBuilder,
        ifMatching expected: UInt64,
        _ selection: Selection,
        isStrict: (CacheIndex) -> Bool,
        name: (CacheIndex) -> [UInt8]
    ) -> Bool {
        guard expected != HeldEntries.noChecksum else { return false }
        var checksum = HeldEntries.noChecksum
        var cacheWatermarks: [(CacheIndex, Stamp)] = []
        let bucketWatermark = readBucket(
            bucket,
            now: selection.now,
            withExpired: true,
            valueBytesMax: { 0 },
            cacheWatermark: { cache, stamp in cacheWatermarks.append((cache, stamp)) }
        ) { id, key, info, _ in
            if !isStrict(id.cache), !selection.isSkipped(id.cache) {
                checksum &+= HeldEntries.checksum(of: id, key, info)
            }
        }
        guard let bucketWatermark, checksum == expected else { return false }
        batch.markUnchanged()
        cacheWatermarks.removeAll { name($0.0).isEmpty }
        batch.end(bucket, watermark: bucketWatermark, cacheWatermarks: cacheWatermarks, name: name)
        return true
    }

    /// Adds one bucket's entries and watermarks to a batch. Returns `false` if the store lacks the bucket's slot.
    private func add(
        _ bucket: BucketIndex,
        to batch: inout BatchBuilder,
        _ selection: Selection,
        name: (CacheIndex) -> [UInt8]
    ) -> Bool {
        var cacheWatermarks: [(CacheIndex, Stamp)] = []
        let bucketWatermark = readBucket(
            bucket,
            now: selection.now,
            withExpired: selection.withExpired,
            valueBytesMax: { batch.valueBytesMax },
            cacheWatermark: { cache, stamp in cacheWatermarks.append((cache, stamp)) }
        ) { id, key, info, value in
            if selection.isSkipped(id.cache) || name(id.cache).isEmpty {
                batch.skipEntry()
            } else if info.stamp.clock >= selection.since {
                let isLastRemoval = info.isTombstone && !info.stamp.isReplay
                let lastRemoval = isLastRemoval ? ClockReading.zero : removalHistory.lastRemoval(of: id, key)
                batch.add(cache: id.cache, key: key, content: value, info: info, lastRemoval: lastRemoval) { name(id.cache) }
            }
        }
        guard let bucketWatermark else { return false }
        cacheWatermarks.removeAll { name($0.0).isEmpty }
        batch.end(bucket, watermark: bucketWatermark, cacheWatermarks: cacheWatermarks, name: name)
        return true
    }
}
