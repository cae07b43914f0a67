package import PeerCacheEngine

/// Writes the outbox to the store: the current values of changed keys, and the watermarks that have changed.
extension Tier {
    /// How long the store keeps tombstones and expired values. Their stamps are needed to reject older writes that arrive late.
    static let tombstoneLifetime = Duration.seconds(600)
    private static let expiryGracePeriod = Duration.seconds(60)
    /// The maximum size of one write operation. A value that is larger than this is still written.
    private static let writeBytesMax = 1 << 20
    /// A stamp counts as being in the future if it is ahead by more than this. The clocks of connected peers differ by much less.
    private static let clockMargin = TimeSpan.milliseconds(500)

    /// Starts sending the outbox, unless the store is down or a send is already running.
    package func flush() {
        let shouldStart = state.withLock { state in
            // Wait until every cache has a watermark, because a watermark created later would invalidate the entries written now.
            guard state.link.isUp, !state.isCreatingWatermarks else { return false }
            guard !state.isFlushing, !state.outbox.isEmpty else { return false }
            state.isFlushing = true
            return true
        }
        guard shouldStart else { return }
        let task = tasks.start { await self.flushAll() }
        if task == nil {
            state.withLock { $0.isFlushing = false }
        }
    }

    private func flushAll() async {
        while true {
            let (batch, watermarks) = state.withLock { state in
                let batch = state.link.isUp ? state.outbox.nextBatch() : .init()
                if batch.isEmpty {
                    state.isFlushing = false
                }
                for clear in batch.clears {
                    guard var watermark = state.watermarks[clear.cache] else { continue }
                    watermark.stamp = max(watermark.stamp, clear.stamp)
                    state.watermarks[clear.cache] = watermark
                }
                return (batch, state.watermarks)
            }
            guard !batch.isEmpty else { return }

            let isWritten = await flush(batch, watermarks)
            guard isWritten else {
                // The next tick tries again.
                state.withLock { state in
                    state.outbox.requeue(batch)
                    state.isFlushing = false
                }
                return
            }

            let waiters = state.withLock { $0.outbox.acknowledge(batch) }
            for waiter in waiters {
                waiter()
            }
        }
    }

    private func flush(_ batch: Outbox.Batch, _ watermarks: [CacheIndex: TierWatermark]) async -> Bool {
        let caches = caches.byIndex
        // A newly registered cache has no watermark yet. The batch is retried once it has one.
        let changedCaches = batch.clears.map(\.cache) + batch.changes.map(\.key.cache)
        let lacksWatermark = changedCaches.contains { index in
            watermarks[index] == nil && cacheTier(of: caches[index]) != nil
        }
        if lacksWatermark {
            ensureWatermarks()
            return false
        }

        var entries: [TierWrite] = []
        var byteCount = 0
        for clear in batch.clears {
            guard let tier = cacheTier(of: caches[clear.cache]), let watermark = watermarks[clear.cache] else { continue }
            entries.append(watermark.write(to: tier.keyFormat.watermarkKey, upTo: clear.stamp))
        }

        for change in batch.changes {
            guard let cache = caches[change.key.cache], let tier = cacheTier(of: cache) else { continue }
            guard let watermark = watermarks[change.key.cache] else { continue }
            let datasetHash = TierRecord.datasetHash(watermark.datasetID, for: cache.descriptor)
            guard let entry = entry(change, cache, tier.keyFormat, datasetHash: datasetHash) else { continue }
            if byteCount + entry.value.count > Self.writeBytesMax, !entries.isEmpty {
                guard await write(entries, waitingUntil: .distantFuture) else { return false }
                entries = []
                byteCount = 0
            }
            entries.append(entry)
            byteCount += entry.value.count
        }
        if entries.isEmpty {
            return true
        }
        return await write(entries, waitingUntil: .distantFuture)
    }

    /// Whether a stored value may be written to the store. After a lapse of the lease, the majority may have replaced or removed the value,
    /// and the store may have lost that record. The value is trusted again once a takeover has compared it with the other replicas.
    func isCurrent(_ stamp: Stamp, of key: HashedKey, in cache: UntypedCache) -> Bool {
        if replicator.lease.isHeld(since: stamp) {
            return true
        }
        // If a minority has resumed alone, its takeover has not compared the older values with the majority's.
        guard stamp.clock >= replicator.completeSince, replicator.isServing(key.hash) else { return false }
        // The takeover may have replaced the value since the caller read it.
        return key.withView(cache.entries.storedInfo)?.stamp == stamp
    }

    /// The record's stamp is just below the change's, so that it cannot replace a new value that the store already has.
    static func tombstone(for key: [UInt8], changedAt stamp: Stamp) -> TierWrite {
        (key: key, value: TierRecord(stamp.predecessor, .removal).bytes, lifetime: tombstoneLifetime)
    }

    /// Handles a change whose value is gone or withheld, and returns the record to send instead, if any.
    ///
    /// If the cache requires the tier, the write fails. The store then keeps the last acknowledged value, which may be the only copy.
    private func dropValue(of change: Outbox.Change, in cache: UntypedCache, key: [UInt8]) -> TierWrite? {
        guard cache.descriptor.requiresTier else {
            return Self.tombstone(for: key, changedAt: change.stamp)
        }
        let bucket = BucketIndex(hash: change.hash)
        state.withLock { state in
            let previous = state.droppedValues[bucket] ?? .zero
            state.droppedValues[bucket] = max(previous, change.stamp)
        }
        guard let invalidatedAt = change.invalidatedAt else { return nil }
        return Self.tombstone(for: key, changedAt: invalidatedAt)
    }

    /// Builds the record for a changed key, or returns `nil` if the store must keep its record.
    private func entry(_ change: Outbox.Change, _ cache: UntypedCache, _ keyFormat: TierKeyFormat, datasetHash: UInt64) -> TierWrite? {
        let key = keyFormat.entry(change.key.bytes)
        let hashedKey = change.hashedKey
        let stored = cache.entries.storedValue(hashedKey)
        if stored == nil, hashedKey.withView(cache.entries.storedInfo) == nil {
            return dropValue(of: change, in: cache, key: key)
        }
        // The store cannot tell whether one of a value's tags has been removed.
        guard let found = stored, found.tags.isEmpty else {
            return Self.tombstone(for: key, changedAt: change.stamp)
        }
        guard isCurrent(found.stamp, of: hashedKey, in: cache) else {
            resendWhenServing(Slot(hash: change.hash), since: found.stamp.time)
            return dropValue(of: change, in: cache, key: key)
        }

        let expiresAt = found.ttl.map { cluster.time + $0 }
        let content = TierRecord.Content.value(
            Array(found.bytes.readableBytesView),
            expiresAt: expiresAt,
            typeFingerprint: cache.descriptor.recordFingerprint,
            datasetHash: datasetHash
        )
        let lifetime = found.ttl?.duration ?? keepFor
        return (key: key, value: TierRecord(found.stamp, content).bytes, lifetime: lifetime + Self.expiryGracePeriod)
    }

    func write(_ entries: [TierWrite], waitingUntil deadline: MonotonicTime) async -> Bool {
        let byteCount = entries.reduce(0) { $0 + $1.value.count }
        guard let results = await call(sending: byteCount, waitingUntil: deadline, { try await $0.write(entries) }) else { return false }
        guard results.count == entries.count else {
            markFailed("the store's write(_:) returned \(results.count) results for \(entries.count) entries")
            return false
        }
        let refused = zip(entries, results).compactMap { entry, isStored in isStored ? nil : entry }
        if refused.isEmpty {
            return true
        }
        return await overwriteFutureStamps(refused, waitingUntil: deadline)
    }

    /// Handles writes that the store rejected because it has a record with a higher stamp. Usually another owner wrote that record, and the
    /// record is kept. However, a stamp in the future means that the cluster has restarted with its clock set back. In that case, the write
    /// is repeated with a stamp above the record's.
    private func overwriteFutureStamps(_ refused: [TierWrite], waitingUntil deadline: MonotonicTime) async -> Bool {
        let keys = refused.map(\.key)
        guard let values = await call(waitingUntil: deadline, { try await $0.read(keys) }), values.count == keys.count else { return false }

        let futureStart = cluster.time + Self.clockMargin
        let entries = zip(refused, values).compactMap { entry, value -> TierWrite? in
            guard let storedRecord = value.flatMap(TierRecord.init), storedRecord.stamp.time > futureStart else { return nil }
            guard var record = TierRecord(entry.value) else { return nil }
            record.stamp = storedRecord.stamp.successor
            return (key: entry.key, value: record.bytes, lifetime: entry.lifetime)
        }
        if entries.isEmpty {
            return true
        }
        let results = await call(waitingUntil: deadline) { try await $0.write(entries) }
        return results != nil
    }

    /// Why a key is queued. Unless it is a `write`, the key's earlier versions must go even if no value can be sent.
    package enum ChangeKind {
        case write
        /// A load or a repair, for which no caller waits.
        case writeBehind
        case removal
    }

    /// Queues a changed key. The key is not read from the store until the change has been written.
    package func enqueue(_ key: OwnedKey, hash: UInt64, _ stamp: Stamp, as kind: ChangeKind, isInProgress: Bool = false) {
        state.withLock { state in
            let hasRoom = state.outbox.enqueue(key, hash: hash, stamp, isInProgress: isInProgress)
            if !hasRoom {
                state.hasUnreportedOverflow = true
            }
            if kind != .write {
                state.outbox.recordInvalidation(of: key, at: stamp)
            }
            if kind == .removal {
                state.outbox.recordRemoval(of: key)
            }
        }
    }

    /// The tick reports an overflow, because keys are queued under a lock of the cache's store.
    func reportOverflow() {
        let hasOverflowed = state.withLock { exchange(&$0.hasUnreportedOverflow, with: false) }
        if hasOverflowed {
            warnOfInvalidation(because: "the queue of unsent changes has overflowed")
        }
    }
}
