package import PeerCacheEngine

/// Connects one cache to the tier. The engine calls it to look up misses and to report writes.
package final class CacheTier: BackingStore {
    package let tier: Tier
    package let keyFormat: TierKeyFormat
    /// The time at which this peer registered the cache. It is a safe substitute if the store has no watermark for the cache. This peer has
    /// seen every `removeAll` after that time, and it wrote no entries before that time.
    package let registeredAt: Stamp

    package init(_ tier: Tier, cache: String) {
        self.tier = tier
        keyFormat = TierKeyFormat(cluster: tier.cluster.name, cache: cache)
        registeredAt = tier.cluster.makeStamp(above: .zero)
    }

    // MARK: Writes

    package func observes(_: KeyOwner.Write, in _: CacheDescriptor) -> Bool {
        true
    }

    package func willStore(_ key: OwnedKey, hash: UInt64, _ stamp: Stamp) {
        tier.state.withLock { _ = $0.outbox.enqueue(key, hash: hash, stamp, isInProgress: true) }
    }

    package func stored(_ key: OwnedKey) {
        tier.state.withLock { $0.outbox.stored(key) }
    }

    package func writeBehind(_ key: OwnedKey, hash: UInt64, _ stamp: Stamp) {
        tier.enqueue(key, hash: hash, stamp)
        tier.flush()
    }

    package func whenWritten(_ key: OwnedKey, _ next: @escaping @Sendable () -> Void) {
        let mustWait = tier.state.withLock { state in
            guard !state.link.isUnavailable else { return false }
            return state.outbox.wait(for: key, next)
        }
        if mustWait {
            tier.flush()
        } else {
            next()
        }
    }

    package func clear(_ cache: CacheIndex, upTo stamp: Stamp, _ next: @escaping @Sendable () -> Void) {
        let mustWait = tier.state.withLock { state in
            state.outbox.clear(cache, upTo: stamp)
            guard !state.link.isUnavailable else { return false }
            return state.outbox.wait(for: cache, next)
        }
        if mustWait {
            tier.flush()
        } else {
            next()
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
        stamp: Stamp
    ) async -> ReadThrough {
        guard let result = await tier.read(key, of: cache, keyFormat) else { return .unknown }
        guard case .record(let record) = result, case .value(let value, let expiresAt, let typeFingerprint, _) = record.content else {
            statistics.counters.add(.tierMisses)
            return .miss
        }

        // The previous owner removed the key, but died before it could write the removal to the tier.
        if let info = key.withView(entries.storedInfo), info.isTombstone, info.stamp >= record.stamp {
            writeBehind(OwnedKey(key, of: cache), hash: key.hash, info.stamp)
            return .unknown
        }

        let now = tier.cluster.milliseconds
        let lacksFingerprint = typeFingerprint == 0 && cache.types.isVersioned
        let hasCompatibleTypes = cache.acceptsFingerprint(types: typeFingerprint) && !lacksFingerprint
        guard hasCompatibleTypes, value.count <= tier.cluster.valueBytesMax else {
            statistics.counters.add(.tierMisses)
            return .unknown
        }

        // The record may come from an earlier cluster whose clock was ahead of ours. In that case, count the TTL from the record's stamp.
        let start = max(now, record.stamp.milliseconds)
        if let expiresAt, expiresAt <= start {
            statistics.counters.add(.tierMisses)
            return .miss
        }

        statistics.counters.add(.tierHits)
        let remaining = expiresAt.map { $0 - start }
        let age = now - min(now, stamp.milliseconds)
        let ttl = remaining.map { Duration(milliseconds: $0 + age) }
        let found = FoundValue(bytes: ByteBuffer(bytes: value), stamp: stamp, ttlMilliseconds: remaining, source: .own)
        return .found(found, ttl: ttl)
    }
}

extension Tier {
    /// Reads a key's record. An invalid record is a miss. Returns `nil` if the store is unavailable or if its record may be stale.
    package func read(_ key: HashedKey, of cache: CacheDescriptor, _ names: TierKeyFormat) async -> TierReadResult? {
        // A peer from `CachePeer.alone()` accepts calls at once, so it can get here while the tier is still starting.
        await waitUntilStarted()
        let ownedKey = OwnedKey(key, of: cache)
        let expected = state.withLock { state -> (datasetID: String, watermark: TierWatermark?)? in
            guard state.link.isUp, !state.outbox.covers(ownedKey) else { return nil }
            return (datasetID: state.datasetID, watermark: state.watermarks[cache.index])
        }
        guard let expected else { return nil }

        let keys = [names.entry(key.bytes), names.watermarkKey]
        guard let values = await call({ try await $0.read(keys) }) else { return nil }
        guard values.count == keys.count else {
            markFailed("the store's read(_:) returned \(values.count) results for \(keys.count) keys")
            return nil
        }
        let entryValue = values[0]
        let watermarkValue = values[1]

        let storedWatermark = TierWatermark(watermarkValue, in: expected.datasetID)
        // The store has lost the watermark, or other peers have replaced it because they found an older dataset. Check at the next tick.
        if storedWatermark == nil || storedWatermark != expected.watermark {
            state.withLock { $0.nextWatermarkCheck = .min }
        }
        // The known watermark can replace a lost one, but not one that is invalid or belongs to another dataset.
        let effectiveWatermark = watermarkValue == nil ? expected.watermark : storedWatermark
        guard let watermark = effectiveWatermark else { return nil }

        guard let record = entryValue.flatMap(TierRecord.init), record.stamp > watermark.stamp else { return .miss }
        if case .value(_, _, _, let datasetHash) = record.content, datasetHash != TierRecord.fingerprint(watermark.datasetID) {
            return .miss
        }
        return .record(record)
    }
}

/// The result of reading a key from the tier.
package enum TierReadResult: Sendable {
    case record(TierRecord)
    case miss
}
