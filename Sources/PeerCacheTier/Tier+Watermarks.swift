internal import PeerCacheEngine

/// Keeps each cache's watermark in the store, and restores the watermarks that the store has lost.
extension Tier {
    /// The longest interval between two checks of the watermarks by one peer.
    private static let checkIntervalMax = TimeSpan.seconds(10)

    /// The watermarks that a task reads from the store.
    private struct WatermarkCheck: Sendable {
        let caches: [UntypedCache]
        let dataset: TierDataset
        /// Whether this peer knows no watermark for these caches yet. No changes are written until it does.
        let isCreating: Bool
    }

    /// The result of comparing a cache's stored watermark with the one that this peer knows.
    private enum Reconciliation {
        case valid
        /// The cache has a new watermark, so its earlier entries are invalid.
        case invalidated(reason: String)
        /// Other peers have replaced the watermark with one of a different dataset.
        case foundOtherDataset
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
            await self.ensureWatermarks(check.caches, check.dataset)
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
        guard state.link.isUp, !state.isCreatingWatermarks, let dataset = state.dataset else { return nil }

        let missing = caches.filter { state.watermarks[$0.index] == nil }
        if !missing.isEmpty {
            state.isCreatingWatermarks = true
            return WatermarkCheck(caches: missing, dataset: dataset, isCreating: true)
        }

        guard now >= state.nextWatermarkCheck else { return nil }
        state.nextWatermarkCheck = now + interval
        // Until a new watermark is written, the store has the one that it replaces, which would look like a change by another peer.
        let written = caches.filter { !state.outbox.hasPendingClear(of: $0.index) }
        return WatermarkCheck(caches: written, dataset: dataset, isCreating: false)
    }

    private func end(_ check: WatermarkCheck) {
        if check.isCreating {
            state.withLock { $0.isCreatingWatermarks = false }
            linkChanges.notify()
        }
    }

    private func ensureWatermarks(_ caches: [UntypedCache], _ dataset: TierDataset) async {
        let keys = caches.compactMap { cacheTier(of: $0)?.keyFormat.watermarkKey }
        let values = await call(waitingUntil: .distantFuture) { try await $0.read(keys) }
        guard let values, values.count == caches.count else { return }
        for (cache, value) in zip(caches, values) {
            switch reconcileWatermark(of: cache, withStored: value, in: dataset) {
            case .valid:
                break
            case .invalidated(let reason):
                warnOfInvalidation(because: reason)
            case .foundOtherDataset:
                // Reconnect to read the dataset ID again.
                markFailed("other peers found a different dataset in the store", isServerChange: true)
                return
            }
        }
    }

    /// Logs a warning if a rejected value shows that the store had lost the cache's watermark.
    func reportLostWatermark(of cache: CacheDescriptor, rejecting record: TierRecord) {
        guard case .value = record.content else { return }
        let wasLost = state.withLock { state in
            guard let stamp = state.unreportedWatermarks[cache.index], record.stamp <= stamp else { return false }
            state.unreportedWatermarks[cache.index] = nil
            return true
        }
        if wasLost {
            warnOfInvalidation(because: "the store has evicted or deleted the watermark of the cache \(cache.name)")
        }
    }

    /// Adopts the store's watermark, or queues a write of it if the store's is missing or outdated.
    private func reconcileWatermark(of cache: UntypedCache, withStored value: [UInt8]?, in dataset: TierDataset) -> Reconciliation {
        let stored = TierWatermark(value, in: dataset, isDurable: isDurable)
        let now = cluster.makeStamp(above: .zero)
        // The clock may have moved backwards since the cache was registered.
        let registeredAt = min(cacheTier(of: cache)?.registeredAt ?? now, now)
        let distrusted = distrustedStamp(of: cache.descriptor) ?? .zero

        return state.withLock { state in
            // If this peer has connected to another dataset since the read, the result is obsolete.
            guard state.dataset == dataset else { return .valid }
            let known = state.watermarks[cache.index]
            if let stored, stored.stamp >= (known?.stamp ?? .zero) {
                if stored.stamp < distrusted {
                    state.outbox.clear(cache.index, upTo: distrusted, keepsChanges: true)
                }
                return Self.adopt(stored, for: cache.index, in: dataset, &state)
            }

            let record = value.flatMap(TierRecord.init)
            // The store has a record, but it is not a watermark of this dataset.
            if known != nil, stored == nil, record != nil {
                state.watermarks[cache.index] = nil
                return .foundOtherDataset
            }

            let watermark: TierWatermark
            if let known {
                watermark = known
            } else if let record {
                // A watermark from another dataset is simply replaced, because that dataset's entries are invalid anyway.
                watermark = TierWatermark(stamp: record.stamp.successor, in: dataset)
            } else if state.isNewDataset {
                watermark = TierWatermark(stamp: Stamp.zero.successor, in: dataset)
            } else {
                // The store may have evicted the watermark, which may have recorded a `removeAll`. Removed entries must not come back, so
                // trust only the entries that were written after this peer registered the cache.
                watermark = TierWatermark(stamp: registeredAt, in: dataset)
                state.unreportedWatermarks[cache.index] = registeredAt
            }
            state.watermarks[cache.index] = watermark
            state.outbox.clear(cache.index, upTo: watermark.stamp, keepsChanges: true)

            // A reconnect that finds a new dataset has already logged the cause.
            guard stored == nil, !state.isNewDataset, let replaced = TierWatermark(value) else { return .valid }
            guard let reason = dataset.possibleLoss(since: replaced.dataset) else { return .valid }
            return .invalidated(reason: reason)
        }
    }

    private static func adopt(
        _ stored: TierWatermark,
        for cache: CacheIndex,
        in dataset: TierDataset,
        _ state: inout State
    ) -> Reconciliation {
        var watermark = stored
        // Peers of 0.7.0 do not store the replica activity. Without it, the next replication ID would invalidate a promoted server.
        if stored.datasetID == dataset.id, let activity = dataset.replicaActivity, activity > stored.replicaActivity {
            watermark.replicaActivity = activity
            state.outbox.clear(cache, upTo: stored.stamp, keepsChanges: true)
        }
        let previous = state.watermarks.updateValue(watermark, forKey: cache)
        guard let previous, previous.datasetID != stored.datasetID else { return .valid }

        // The entries that this peer has written refer to the previous ID.
        state.needsResend = true
        return .invalidated(reason: "another peer has replaced the cache's watermark, as a peer of 0.7.0 does after a backup")
    }
}
