package import PeerCacheEngine

extension Tier {
    /// Reads a key's record. An invalid record is a miss. Returns `nil` if the store is unavailable or if its record may be stale.
    package func read(
        _ key: HashedKey,
        of cache: CacheDescriptor,
        _ keyFormat: TierKeyFormat,
        waitingUntil deadline: MonotonicTime
    ) async -> TierReadResult? {
        // A peer from `CachePeer.alone()` accepts calls at once, so it can get here while the tier is still starting.
        await waitUntilStarted()
        let ownedKey = OwnedKey(key, of: cache)
        let expected = state.withLock { state -> (dataset: TierDataset, watermark: TierWatermark?)? in
            guard state.link.isUp, !state.outbox.covers(ownedKey), let dataset = state.dataset else { return nil }
            return (dataset: dataset, watermark: state.watermarks[cache.index])
        }
        guard let expected, let distrusted = distrustedStamp(of: cache) else { return nil }

        let keys = [keyFormat.entry(key.bytes), keyFormat.watermarkKey]
        guard let values = await call(waitingUntil: deadline, { try await $0.read(keys) }) else { return nil }
        guard values.count == keys.count else {
            markFailed("the store's read(_:) returned \(values.count) results for \(keys.count) keys")
            return nil
        }
        let entryValue = values[0]
        let watermarkValue = values[1]

        let storedWatermark = TierWatermark(watermarkValue, in: expected.dataset, isDurable: isDurable)
        // The store has lost the watermark, or other peers have replaced it because they found an older dataset. Check at the next tick.
        if storedWatermark == nil || storedWatermark != expected.watermark {
            state.withLock { $0.nextWatermarkCheck = .distantPast }
        }
        // The known watermark can replace a lost one, but not one that is invalid or belongs to another dataset.
        let effectiveWatermark = watermarkValue == nil ? expected.watermark : storedWatermark
        guard let watermark = effectiveWatermark else {
            // The caller may be retrying, so do not wait for the next tick.
            ensureWatermarks()
            return nil
        }

        // A durable store may have come back without the latest `removeAll`.
        let invalidThrough = max(watermark.stamp, expected.watermark?.stamp ?? .zero, distrusted)
        guard let record = entryValue.flatMap(TierRecord.init) else { return .miss }
        guard record.stamp > invalidThrough else {
            reportLostWatermark(of: cache, rejecting: record)
            return .miss
        }
        if case .value(_, _, _, let hash) = record.content, hash != TierRecord.datasetHash(watermark.datasetID, for: cache) {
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
