internal import PeerCacheEngine

/// Keeps each cache's watermark in the store, and restores the watermarks that the store has lost.
extension Tier {
    /// The longest interval between two checks of the watermarks by one peer.
    private static let checkIntervalMax = TimeSpan.seconds(10)

    /// The watermarks that a task reads from the store.
    private struct WatermarkCheck: Sendable {
        let caches: [UntypedCache]
        let datasetID: String
        /// Whether this peer knows no watermark for these caches yet. No changes are written until it does.
        let isCreating: Bool
    }

    /// Ensures that each cache has a watermark in the current dataset, because a cache's entries are invalid without a watermark. This
    /// method also reads the watermarks periodically. A full server evicts the least-read keys first, so the reads protect the watermarks.
    package func ensureWatermarks() {
        let caches = caches.all.filter { cacheTier(of: $0) != nil }
        // Scale the interval with the cluster's size, so that all peers together read each watermark about once a second.
        let memberCount = cluster.routing.placement.members.count
        let interval = min(TimeSpan.seconds(1) * max(1, memberCount), Self.checkIntervalMax)
        let check = state.withLock { Self.beginWatermarkCheck(of: caches, interval: interval, &$0) }
        guard let check, !check.caches.isEmpty else { return }

        let task = tasks.start {
            await self.ensureWatermarks(check.caches, check.datasetID)
            self.end(check)
            self.flush()
        }
        if task == nil {
            end(check)
        }
    }

    /// Returns the check that is due, if there is one. Missing watermarks take priority over the periodic check.
    private static func beginWatermarkCheck(of caches: [UntypedCache], interval: TimeSpan, _ state: inout State) -> WatermarkCheck? {
        let now = ClusterClock.monotonicNow
        guard state.link.isUp, !state.isCreatingWatermarks else { return nil }

        let missing = caches.filter { state.watermarks[$0.index] == nil }
        if !missing.isEmpty {
            state.isCreatingWatermarks = true
            return WatermarkCheck(caches: missing, datasetID: state.datasetID, isCreating: true)
        }

        guard now >= state.nextWatermarkCheck else { return nil }
        state.nextWatermarkCheck = now + interval
        return WatermarkCheck(caches: caches, datasetID: state.datasetID, isCreating: false)
    }

    private func end(_ check: WatermarkCheck) {
        if check.isCreating {
            state.withLock { $0.isCreatingWatermarks = false }
        }
    }

    private func ensureWatermarks(_ caches: [UntypedCache], _ datasetID: String) async {
        let keys = caches.compactMap { cacheTier(of: $0)?.keyFormat.watermarkKey }
        let values = await call(waitingUntil: .distantFuture) { try await $0.read(keys) }
        guard let values, values.count == caches.count else { return }
        for (cache, value) in zip(caches, values) {
            let isSameDataset = reconcileWatermark(of: cache, withStored: value, in: datasetID)
            guard isSameDataset else {
                // Reconnect to read the dataset ID again.
                markFailed("other peers found a different dataset in the store")
                return
            }
        }
    }

    /// Adopts the store's watermark, or queues a write of it if the store's is missing or outdated.
    /// - Returns: False if other peers have replaced the watermark with one of a different dataset.
    private func reconcileWatermark(of cache: UntypedCache, withStored value: [UInt8]?, in datasetID: String) -> Bool {
        let stored = TierWatermark(value, in: datasetID, isDurable: isDurable)
        let now = cluster.makeStamp(above: .zero)
        // The clock may have moved backwards since the cache was registered.
        let registeredAt = min(cacheTier(of: cache)?.registeredAt ?? now, now)
        let distrusted = distrustedStamp(of: cache.descriptor) ?? .zero

        return state.withLock { state in
            // If this peer has connected to another dataset since the read, the result is obsolete.
            guard state.datasetID == datasetID else { return true }
            let known = state.watermarks[cache.index]
            if let stored, stored.stamp >= (known?.stamp ?? .zero) {
                state.watermarks[cache.index] = stored
                if stored.stamp < distrusted {
                    state.outbox.clear(cache.index, upTo: distrusted, keepsChanges: true)
                }
                return true
            }

            let record = value.flatMap(TierRecord.init)
            // The store has a record, but it is not a watermark of this dataset.
            if known != nil, stored == nil, record != nil {
                state.watermarks[cache.index] = nil
                return false
            }

            let watermark: TierWatermark
            if let known {
                watermark = known
            } else if let record {
                // A watermark from another dataset is simply replaced, because that dataset's entries are invalid anyway.
                watermark = TierWatermark(stamp: record.stamp.successor, datasetID: datasetID)
            } else if state.isNewDataset {
                watermark = TierWatermark(stamp: Stamp.zero.successor, datasetID: datasetID)
            } else {
                // The store may have evicted the watermark, which may have recorded a `removeAll`. Removed entries must not come back, so
                // trust only the entries that were written after this peer registered the cache.
                watermark = TierWatermark(stamp: registeredAt, datasetID: datasetID)
            }
            state.watermarks[cache.index] = watermark
            state.outbox.clear(cache.index, upTo: watermark.stamp, keepsChanges: true)
            return true
        }
    }
}
