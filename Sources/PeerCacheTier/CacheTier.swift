package import PeerCacheEngine

/// Connects one cache to the tier. The engine calls it to look up misses and to report writes.
package final class CacheTier: BackingStore {
    package let tier: Tier
    private let index: CacheIndex
    package let keyFormat: TierKeyFormat
    /// The time at which this peer registered the cache. It is a safe substitute if the store has no watermark for the cache. This peer has
    /// seen every `removeAll` after that time, and it wrote no entries before that time.
    package let registeredAt: Stamp

    package init(_ tier: Tier, cache: String, index: CacheIndex) {
        self.tier = tier
        self.index = index
        // All versions share their keys, so a removal also reaches the records of a version that no peer knows at the moment. A record's
        // dataset hash tells to which version it belongs.
        keyFormat = TierKeyFormat(cluster: tier.cluster.name, cache: CacheName.base(of: cache))
        registeredAt = tier.cluster.makeStamp(above: .zero)
    }

    package var threads: TaskOwner.Threads { tier.store.threads }

    /// The time until which an operation that starts now waits for a slow store.
    var callerDeadline: MonotonicTime { tier.callerDeadline(for: tier.caches.byIndex[index]?.descriptor) }

    // MARK: Writes

    package func observes(_: KeyOwner.Write, in _: CacheDescriptor) -> Bool {
        true
    }

    package func willStore(_ key: OwnedKey, hash: UInt64, _ stamp: Stamp, isRemoval: Bool) {
        tier.enqueue(key, hash: hash, stamp, as: isRemoval ? .removal : .write, isInProgress: true)
    }

    package func stored(_ key: OwnedKey) {
        tier.state.withLock { $0.outbox.stored(key) }
    }

    package func writeBehind(_ key: OwnedKey, hash: UInt64, _ stamp: Stamp) {
        tier.enqueue(key, hash: hash, stamp, as: .writeBehind)
        tier.flush()
    }

    package func whenWritten(_ key: OwnedKey, _ next: @escaping @Sendable (Bool) -> Void) {
        whenWritten(key, waitingUntil: callerDeadline, next)
    }

    private func whenWritten(_ key: OwnedKey, waitingUntil deadline: MonotonicTime, _ next: @escaping @Sendable (Bool) -> Void) {
        let knownResult = tier.state.withLock { state -> Bool? in
            let isOutOfTime = state.link.isDelayed && ClusterClock.monotonicNow >= deadline
            guard !state.link.isUnavailable, !isOutOfTime else { return !state.outbox.covers(key) }
            let releaseCount = state.outbox.releaseCount
            let isWaiting = state.outbox.wait(for: key) { [self] in
                let isAcknowledged = tier.state.withLock { $0.outbox.releaseCount == releaseCount }
                if isAcknowledged {
                    next(true)
                } else {
                    whenWritten(key, waitingUntil: deadline, next)
                }
            }
            return isWaiting ? nil : true
        }
        if let knownResult {
            next(knownResult)
        } else {
            tier.flush()
        }
    }

    package func hasPendingChange(of key: OwnedKey) -> Bool {
        tier.state.withLock { $0.outbox.covers(key) }
    }

    package func mayHaveDroppedValue(hash: UInt64, writtenAt stamp: Stamp) -> Bool {
        guard let dropped = tier.state.withLock({ $0.droppedValues[BucketIndex(hash: hash)] }) else { return false }
        return stamp <= dropped
    }

    package func clear(_ cache: CacheIndex, upTo stamp: Stamp, _ next: @escaping @Sendable () -> Void) {
        let mustWait = tier.state.withLock { state in
            state.outbox.clear(cache, upTo: stamp)
            guard !state.link.isUnavailable, !state.link.isDelayed else { return false }
            return state.outbox.wait(for: cache, next)
        }
        if mustWait {
            tier.flush()
        } else {
            next()
        }
    }

    /// Writes the same tombstones as the owners do. This bypasses the outbox, which would send this peer's own copy of a key.
    package func confirmRemovals(_ removals: [Outbox.Change]) async -> Bool {
        let deadline = callerDeadline
        await tier.waitUntilStarted()
        for batch in removals.slices(of: Outbox.batchMax) {
            let entries = batch.map { Tier.tombstone(for: keyFormat.entry($0.key.bytes), changedAt: $0.stamp) }
            let isWritten = await retryingAfterSwitch { await tier.write(entries, waitingUntil: deadline) }
            guard isWritten else { return false }
        }
        return true
    }

    package func confirmClear(upTo stamp: Stamp) async -> Bool {
        let deadline = callerDeadline
        return await retryingAfterSwitch {
            guard let watermark = tier.state.withLock({ $0.watermarks[index] }) else { return false }
            return await tier.write([watermark.write(to: keyFormat.watermarkKey, upTo: stamp)], waitingUntil: deadline)
        }
    }

    /// Runs a write that bypasses the outbox. If it fails because the server has changed, it is repeated on the new server.
    private func retryingAfterSwitch(_ write: () async -> Bool) async -> Bool {
        let deadline = tier.latestCallerDeadline
        if await write() {
            return true
        }
        await tier.linkChanges.wait(until: deadline) {
            tier.state.withLock { state in
                let awaitsWatermark = state.link.isUp && !state.link.isSlow && state.watermarks[index] == nil
                return !state.link.isSwitching && !awaitsWatermark
            }
        }
        guard tier.isUp else { return false }
        return await write()
    }

    package func retire() {
        tier.state.withLock { state in
            state.watermarks[index] = nil
            state.unreportedWatermarks[index] = nil
        }
    }

    // MARK: Reads

    /// Looks up a missing key in the tier. A value is returned with the caller's `stamp`, because its original stamp might be rejected for
    /// being below the eviction watermark.
    package func readThrough(
        _ key: HashedKey,
        of cache: CacheDescriptor,
        _ entries: CacheEntries,
        _ statistics: CacheStatistics,
        stamp: Stamp,
        canReload: Bool
    ) async -> ReadThrough {
        let deadline = canReload ? .distantPast : tier.callerDeadline(for: cache)
        guard let result = await tier.read(key, of: cache, keyFormat, waitingUntil: deadline) else { return .unknown }
        guard case .record(let record) = result, case .value(let value, let expiresAt, let typeFingerprint, _) = record.content else {
            statistics.counters.add(.tierMisses)
            return .miss
        }

        // The previous owner removed the key, but died before it could write the removal to the tier.
        if let info = key.withView(entries.storedInfo), info.isTombstone, info.stamp >= record.stamp {
            writeBehind(OwnedKey(key, of: cache), hash: key.hash, info.stamp)
            return .unusable
        }

        let now = tier.cluster.time
        let hasCompatibleTypes =
            if cache.types.isVersioned {
                typeFingerprint == cache.typeFingerprint
            } else {
                !canReload || cache.acceptsFingerprint(types: typeFingerprint)
            }
        guard hasCompatibleTypes || typeFingerprint == cache.recordFingerprint, value.count <= tier.cluster.valueBytesMax else {
            statistics.counters.add(.tierMisses)
            return .unusable
        }

        // The record may come from an earlier cluster whose clock was ahead of ours. In that case, count the TTL from the record's stamp.
        let start = max(now, record.stamp.time)
        if let expiresAt, expiresAt <= start {
            statistics.counters.add(.tierMisses)
            return .miss
        }

        statistics.counters.add(.tierHits)
        let remaining = expiresAt.map { TimeToLive(from: start, until: $0) }
        // The cache counts a TTL from the stamp, so add the time that has passed since then.
        let age = max(.zero, now - stamp.time)
        let ttl = remaining.map { $0.duration + age.duration }
        let found = FoundValue(bytes: ByteBuffer(bytes: value), stamp: stamp, ttl: remaining, source: .own)
        return .found(found, ttl: ttl)
    }
}
