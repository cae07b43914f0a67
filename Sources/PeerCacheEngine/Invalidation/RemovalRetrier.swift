/// Retries the removals in ``PendingRemovals`` until they are acknowledged.
///
/// It calls the highest layers of each cache, so no component of a cache may refer to it. Those components only use the queue. The
/// ``Engine`` and the ``PlacementUpdater`` start the retries, and a leaving peer drains them.
package final class RemovalRetrier: Sendable {
    private static let drainPollInterval = Duration.milliseconds(20)
    /// A retry for a sick owner starts only within this many running retries, so that the rest remain free for healthy owners.
    private static let sickOwnerRetriesMax = PendingRemovals.runningRetriesMax / 2
    /// The most items that one search of the queue passes over.
    private static let skippedItemsMax = 4096

    private let cluster: Cluster
    private let caches: CacheRegistry
    private let lease: LeaseKeeper
    let pendingRemovals: PendingRemovals

    init(cluster: Cluster, caches: CacheRegistry, lease: LeaseKeeper, pendingRemovals: PendingRemovals) {
        self.cluster = cluster
        self.caches = caches
        self.lease = lease
        self.pendingRemovals = pendingRemovals
    }

    /// Starts retrying the pending removals. Called every 100 ms.
    package func tick() {
        // Limit the iterations. A removal that fails immediately goes straight back into the queue, so the queue might never empty.
        for _ in 0..<PendingRemovals.runningRetriesMax {
            guard let retry = beginRetry() else { return }
            let task = cluster.tasks.start { await self.runRetries(startingWith: retry) }
            if task == nil {
                pendingRemovals.endRetry(retry, isConfirmed: false)
                return
            }
        }
    }

    /// Takes the next item that may run now. Some retries do wait for a sick owner, because one that stays slow must still receive them.
    private func beginRetry() -> PendingRemovals.Retry? {
        for _ in 0..<min(pendingRemovals.queueLength, Self.skippedItemsMax) {
            guard let retry = pendingRemovals.beginRetry() else { return nil }
            guard pendingRemovals.runningRetryCount > Self.sickOwnerRetriesMax, hasSickOwner(retry.item) else { return retry }
            pendingRemovals.endRetry(retry, isConfirmed: false)
        }
        return nil
    }

    private func hasSickOwner(_ item: PendingRemovals.Item) -> Bool {
        switch item {
        case .key(let key), .older(let key, _):
            guard let cache = caches.byIndex[key.cache]?.descriptor, !cache.isStrict else { return false }
            guard let owner = cluster.routing.owner(cache.hash(key.bytes)) else { return false }
            return !cluster.health[owner].isAnswering
        case .tags, .cache:
            return false
        }
    }

    /// Retries one item after another, as long as owners acknowledge the removals.
    private func runRetries(startingWith first: PendingRemovals.Retry) async {
        var retry = first
        while true {
            let isConfirmed = await remove(retry.item)
            pendingRemovals.endRetry(retry, isConfirmed: isConfirmed)
            guard isConfirmed, let nextRetry = beginRetry() else { return }
            retry = nextRetry
        }
    }

    /// Makes one attempt, and returns whether the removal is complete.
    private func remove(_ item: PendingRemovals.Item) async -> Bool {
        // A test may release its standalone peer, which empties the registry, and keep using the caches.
        guard let cache = caches.byIndex[item.cache] ?? caches.inUse.last(where: { $0.index == item.cache }) else {
            pendingRemovals.discardTags(in: item.cache)
            return true
        }
        do {
            try cache.invalidator.checkHasJoined()
            switch item {
            case .key(let key):
                try await removeKey(cache.descriptor.key(key.bytes), from: cache)
            case .older(let key, let stamp):
                return try await replayWrite(of: cache.descriptor.key(key.bytes), at: stamp, in: cache)
            case .tags:
                try await removeTags(of: cache)
            case .cache:
                // Each attempt also clears the tier, which the majority may be using.
                guard !lease.mayOmitMajority(cluster.routing.view?.potentialOwners ?? []) else { return false }
                try await cache.invalidator.removeAll(until: cluster.removalDeadline)
            }
            return true
        } catch {
            return false
        }
    }

    private func removeTags(of cache: UntypedCache) async throws {
        let batch = pendingRemovals.nextTagBatch(in: cache.index)
        try await cache.invalidator.removeAll(.tagged(batch.map(\.key)), until: cluster.removalDeadline)
        pendingRemovals.complete(batch, in: cache.index)
    }

    private func removeKey(_ key: HashedKey, from cache: UntypedCache) async throws {
        _ = try await cache.derivedValues.changing(.keys([key.hash])) {
            try await cache.invalidator.removeAtOwner(key, waiting: .untilTimeout)
        }
    }

    /// Removes the key's entry if it is older than a journaled write, and returns whether the replay is complete.
    private func replayWrite(of key: HashedKey, at stamp: Stamp, in cache: UntypedCache) async throws -> Bool {
        do {
            // The old value was readable again until now, so other values may have been derived from it.
            _ = try await cache.derivedValues.changing(.keys([key.hash])) {
                try await cache.primaryBackup.write(.tombstone(), to: key, olderThan: stamp)
            }
        } catch let error as any CodedError where error.kind == .incompatibleCache {
            return true  // A deploy has changed the cache's types, so the new owner has no readable value to remove.
        }

        // The owner waits for no replica here, but if `ackedBy` exceeds one, a takeover relies on the replicas having every removal.
        // An invalidated key waits for the replicas too, because its fence can end with the replay.
        if cache.descriptor.ackedBy > 1 || pendingRemovals.recent.entry(for: cache.descriptor.fenceID(key.hash)) != nil {
            let isConfirmed = await cache.invalidator.confirmRemovalAtReplicas(of: key, at: stamp.predecessor)
            guard isConfirmed else { return false }
        }

        guard CallerJournal.isReplayFinal(isObserver: cluster.isObserver, holdsLease: lease.isHeld) else { return false }
        cluster.counters.add(.journalReplays)
        return true
    }

    /// Keeps starting retries while `condition` holds, unless the deadline passes or the task is cancelled.
    package func retry(until deadline: MonotonicTime, while condition: () -> Bool) async {
        while condition(), ClusterClock.monotonicNow < deadline {
            tick()
            do {
                try await ClusterClock.sleep(for: Self.drainPollInterval)
            } catch {
                return
            }
        }
    }
}
