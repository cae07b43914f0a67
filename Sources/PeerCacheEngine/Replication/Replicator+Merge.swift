/// Carries over the removals that the transfers of a merge do not contain (`protocol.md, "Merging groups"`).
extension Replicator {
    /// Applies another group's clears and tag removals, which arrive with its first report or before it. Strict caches never diverge.
    func applyMissedRemovals(after report: SlotReport, by other: PeerID) {
        guard let meeting = state.withLock({ $0.machine.meeting(with: other, accordingTo: report) }) else { return }
        for cache in caches.all where !cache.descriptor.isStrict {
            cache.bulkRemover.applyMissedRemovals(at: meeting)
        }
    }

    /// Whether a caller may belong to an older group that has learned of the merge first. This peer must not serve it any values,
    /// because it has not seen the caller's invalidations.
    func isFromOlderGroup(_ connection: PeerConnection) -> Bool {
        let started = connection.record.started
        let origin = ClockReading(rawValue: publishedOrigin.load(ordering: .acquiring))
        guard connection.role == .peer, started != .zero, started < origin else { return false }
        guard let member = cluster.routing.view?.member(connection.peer) else { return true }
        return member.status == .dead
    }

    // MARK: Restarts for the clock

    struct GroupRemovals {
        var keys: [OwnedKey] = []
        var tags: [CacheIndex: [TagRemovalRecord]] = [:]
        var clearedCaches: [CacheIndex] = []
    }

    /// Returns what this peer's group has removed. Call this before a restart empties the store.
    func removalsByOwnGroup() -> GroupRemovals {
        guard let origin = state.withLock({ $0.machine.servingOrigin }) else { return GroupRemovals() }
        // The other group may consist of former members. Repeating a removal that they have applied would remove their later values.
        var separation = origin
        for member in cluster.routing.view?.members ?? [] where member.status == .dead {
            separation = max(separation, member.since)
        }
        return GroupRemovals(
            keys: store.removedKeys(since: separation, now: cluster.clock.tick()),
            tags: store.tagLog.records(since: separation),
            clearedCaches: caches.all.map(\.index).filter { store.clearWatermark($0).clock >= separation }
        )
    }

    /// Queues the removals and invalidations from before a restart, for the group whose clock this peer has just adopted.
    func repeatRemovalsAfterRestart(_ removals: GroupRemovals) {
        let stamp = cluster.makeStamp(above: .zero)
        for cache in caches.all where !cache.descriptor.isStrict {
            cache.bulkRemover.forgetMissedRemovals()
            if removals.clearedCaches.contains(cache.index) {
                cache.bulkRemover.queueClear()
                continue
            }
            if let records = removals.tags[cache.index] {
                cache.bulkRemover.queueRemoval(of: records.map(\.tag))
            }
            for key in removals.keys where key.cache == cache.index {
                invalidationLog.pendingRemovals.enqueueIfRoom(removalOf: key, at: stamp)
            }
        }
        invalidationLog.repeatInvalidations(since: stamp.clock.earlier(by: ByteStore.tombstoneLifetime), isYounger: true)
    }
}
