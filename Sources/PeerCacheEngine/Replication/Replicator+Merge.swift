/// Carries over the removals that the transfers of a merge do not contain (`protocol.md, "Merging groups"`).
extension Replicator {
    /// Applies another group's clears and tag removals, which arrive with its first report or before it. Strict caches never diverge.
    func applyMissedRemovals(after report: SlotReport, by other: PeerID) {
        guard state.withLock({ $0.machine.wasSeparate(from: other, accordingTo: report) }) else { return }
        for cache in caches.all where !cache.descriptor.isStrict {
            cache.bulkRemover.applyMissedRemovals()
        }
    }

    /// Returns the keys that this peer's group has removed. Call this before a restart empties the store.
    func keysRemovedByOwnGroup() -> [OwnedKey] {
        guard let origin = state.withLock({ $0.machine.servingOrigin }) else { return [] }
        let cachesByIndex = caches.byIndex
        let keys = store.removedKeys(since: origin, now: cluster.clock.tick())
        return keys.filter { cachesByIndex[$0.cache]?.descriptor.isStrict == false }
    }

    /// Queues the removals and invalidations from before a restart, for the group whose clock this peer has just adopted.
    func repeatRemovalsAfterRestart(of keys: [OwnedKey]) {
        let stamp = cluster.makeStamp(above: .zero)
        for key in keys {
            invalidationLog.pendingRemovals.enqueueIfRoom(removalOf: key, at: stamp)
        }
        invalidationLog.repeatInvalidations(since: stamp.clock.earlier(by: ByteStore.tombstoneLifetime))
    }
}
