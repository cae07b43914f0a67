/// Counts and reports the values that are lost if a leaving peer stops before its handoff has finished.
extension Replicator {
    package struct HandoffLoss {
        package var total = 0
        /// The values that no data source can restore, including best-effort ones.
        package var unreloadable = 0
        package var cacheOnly = 0
    }

    /// Starts to collect ``HandoffReceipts``. Call it before this peer announces that it is leaving.
    package func beginHandoff() {
        let receipts = HandoffReceipts(leaving: cluster.routing.placement)
        handoffReceipts.withLock { $0 = receipts }
    }

    /// Records the slots that a batch completes, if this peer is leaving.
    func recordSent(_ batch: [UInt8], for pull: PullRequest, to peer: PeerID) {
        guard !pull.isBucketOnly, handoffReceipts.withLock({ $0 != nil }) else { return }
        let finishedCount = batch.withUnsafeBytes { bytes -> Int in
            let end = try? PayloadDecoder.transferBatch(bytes) { _, _ in }
            return end?.finishedSlotCount ?? 0
        }
        for cache in caches.all {
            let skipped = pull.skipped.first { $0.name == cache.descriptor.nameBytes }
            let skippedPositions: UInt64 = skipped?.positions ?? 0
            handoffReceipts.withLock { receipts in
                for (position, slot) in pull.slots.prefix(finishedCount).enumerated() where skippedPositions & (1 << position) == 0 {
                    receipts?.recordSent(slot, of: cache.index, to: peer)
                }
            }
        }
    }

    /// Counts the values of primary-backup caches that neither a remaining peer nor the tier is known to have.
    /// This reads every slot that has such values.
    package func countUnreplicatedValues(ignoring cacheNames: Set<String>) -> HandoffLoss {
        guard let receipts = handoffReceipts.withLock({ $0 }) else { return HandoffLoss() }
        let routing = cluster.routing
        let primaryBackupCaches = caches.all.filter { !$0.descriptor.isStrict && !cacheNames.contains($0.name) }
        let unreloadableIndices = primaryBackupCaches.filter(\.descriptor.holdsLastCopies).map(\.index)
        let cacheOnlyIndices = primaryBackupCaches.filter { $0.descriptor.kind == .cacheOnly }.map(\.index)
        var loss = HandoffLoss()
        for slot in Slot.all where hasReplica(slot) && !store.isEmpty(slot) {
            let lostCaches = primaryBackupCaches.filter { cache in
                !receipts.isStoredElsewhere(slot, cache: cache.index, copies: cache.descriptor.options.copies, in: routing)
            }
            for value in localValues(in: slot, of: lostCaches.map(\.index)) where !isInTier(value) {
                loss.total += 1
                if unreloadableIndices.contains(value.key.cache) {
                    loss.unreloadable += 1
                }
                if cacheOnlyIndices.contains(value.key.cache) {
                    loss.cacheOnly += 1
                }
            }
        }
        return loss
    }

    /// Has the remaining members count the lost cache-only values, because this peer's metrics will not be scraped again.
    package func report(_ loss: HandoffLoss) {
        guard loss.cacheOnly > 0 else { return }
        let body = withUnsafeBytes(of: UInt32(clamping: loss.cacheOnly).bigEndian) { Array($0) }
        for member in cluster.routing.reachableMembers where member != cluster.me {
            cluster.post(Message(.reportLoss, body: body), to: member)
        }
    }

    func serveLossReport(_ message: IncomingMessage) {
        guard message.body.count == MemoryLayout<UInt32>.size else {
            message.reply.reject(.malformed)
            return
        }
        let count = UInt32(bigEndian: message.body.loadUnaligned(as: UInt32.self))
        cluster.counters.add(.valuesLost, UInt64(count))
        message.reply.send(.ok)
    }

    private struct LocalValue {
        let key: OwnedKey
        let hash: UInt64
        let info: EntryInfo
    }

    private func isInTier(_ value: LocalValue) -> Bool {
        // Tagged values bypass the tier.
        guard let tier = caches.byIndex[value.key.cache]?.owner.backingStore, value.info.tagCount == 0 else { return false }
        return !tier.hasPendingChange(of: value.key) && !tier.mayHaveDroppedValue(hash: value.hash, writtenAt: value.info.stamp)
    }

    private func localValues(in slot: Slot, of indices: [CacheIndex]) -> [LocalValue] {
        guard !indices.isEmpty else { return [] }
        let now = cluster.clock.tick()
        var values: [LocalValue] = []
        for offset in 0..<BucketIndex.perSlot {
            guard let bucket = BucketIndex(index: slot.index * BucketIndex.perSlot + offset) else { continue }
            _ = store.readBucket(bucket, now: now, valueBytesMax: { 0 }) { id, keyBytes, info, _ in
                if !info.isTombstone, indices.contains(id.cache) {
                    let key = OwnedKey(cache: id.cache, bytes: Array(keyBytes))
                    values.append(LocalValue(key: key, hash: id.hash, info: info))
                }
            }
        }
        return values
    }
}
