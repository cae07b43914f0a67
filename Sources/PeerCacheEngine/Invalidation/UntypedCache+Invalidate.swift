/// Removals that never fail. If one is not acknowledged, it is handed to ``PendingRemovals``, which retries it.
extension UntypedCache {
    /// Removes a key, now or as soon as its owner can be reached.
    /// - Parameter deadline: When to stop waiting and queue the removal for retries, in monotonic nanoseconds.
    package func invalidate(_ bytes: [UInt8], until deadline: Int64 = .max) async {
        let startedAt = ClusterClock.monotonicNanoseconds
        defer { metrics.operations.record(.remove, since: startedAt) }
        // No value can be stored under a key that is too long.
        guard failure == nil, bytes.count <= WireLimits.keyBytesMax else { return }
        let key = key(bytes)
        let placement = cluster.routing.digest
        do {
            guard startedAt < deadline else { throw CancellationError() }
            let deadline = min(deadline, try await prepare())
            let sequenceNumber = pendingRemovals.sequenceNumber
            try await Deadline.limit(to: deadline) {
                let stamp = try await remove(key).stamp
                await completeInvalidation(of: key, at: stamp, under: placement, since: sequenceNumber)
            }
        } catch {
            // The removal is queued first, so that a concurrent read cannot put the old value back into the near cache.
            pendingRemovals.enqueue(.key(OwnedKey(key, of: self)))
            let stamp = cluster.makeStamp(above: .zero)
            noteInvalidation(of: key, at: stamp, under: placement)
            dropNear(key, below: stamp)
            queueRemovalOfDerivedValues(of: .keys([key.hash]))
        }
    }

    /// Removes the values that have one of the tags, now or as soon as all members can be reached.
    /// - Parameter deadline: In monotonic nanoseconds.
    package func invalidate(tags: [HashedTag], until deadline: Int64) async {
        guard failure == nil, !tags.isEmpty else { return }
        _ = try? await prepare()
        // A peer that has not joined its cluster yet does not know all members, so it only queues the removal.
        if cluster.lifecycle.hasJoined, (try? await removeAll(tagged: tags, until: deadline)) != nil {
            return
        }
        queueRemoval(of: tags)
        queueRemovalOfDerivedValues(of: .tags(tags))
    }

    /// Removes tags on this peer, and leaves their removal on the other members to ``PendingRemovals``.
    func queueRemoval(of tags: [HashedTag]) {
        // Queue the removal before creating its stamp. The stamp is then newer than any value that a concurrent read has near-cached.
        pendingRemovals.enqueue(tags, in: index)
        let clock = cluster.makeStamp(above: .zero).clock
        removeLocally(tags.map { TagRemovalRecord(tag: $0, clock: clock) })
    }

    /// Fences a key whose owner has acknowledged its removal.
    ///
    /// The fence lasts only while the removal is journaled or pending. If the journal has overflowed, this therefore confirms the removal
    /// at all replicas. If that fails, it queues a replay, because a retry would also remove later writes.
    /// - Parameter sequenceNumber: The ``PendingRemovals/sequenceNumber`` from before the removal.
    private func completeInvalidation(of key: HashedKey, at stamp: Stamp, under placement: UInt64, since sequenceNumber: UInt64) async {
        noteInvalidation(of: key, at: stamp, under: placement)
        guard quorumSizes == nil, copies > 1, pendingRemovals.hasJournalOverflowed(since: sequenceNumber) else { return }
        let isConfirmed = await confirmRemovalAtReplicas(of: key, at: stamp)
        guard !isConfirmed else { return }
        pendingRemovals.enqueue(.older(OwnedKey(key, of: self), than: stamp))
        // Other invalidations may have displaced the fence during the wait.
        noteInvalidation(of: key, at: stamp, under: placement)
    }

    /// Returns whether every replica has confirmed that it has no value from before a removal that the owner has applied.
    func confirmRemovalAtReplicas(of key: HashedKey, at stamp: Stamp) async -> Bool {
        let routing = cluster.routing
        let deadline = cluster.makeDeadline()
        for replica in routing.replicas(key.hash, copies: copies) {
            guard await confirmRemoval(of: key, at: stamp, on: replica, until: deadline) else { return false }
        }
        // After a placement change, a new replica may have copied the old value before the removal arrived.
        return !routing.placement.isEmpty && cluster.routing.digest == routing.digest
    }

    /// A member repeats the removal under its original stamp, so that newer writes survive. An observer only checks the replica's entry,
    /// because peers disconnect an observer that sends replication requests.
    private func confirmRemoval(of key: HashedKey, at stamp: Stamp, on replica: PeerID, until deadline: Deadline) async -> Bool {
        if replica == cluster.me {
            let result: WriteResult = key.withView { apply(.tombstone(version: nil), to: $0, stamp: stamp) }
            return WriteConfirmations.Response(ResponseStatus(result), needsEntry: false) != .missed
        }
        let request: Message
        if cluster.isObserver {
            request = message(.inspect, key: key.bytes)
        } else {
            request = message(.replicate(stamp), key: key.bytes, content: Content.tombstone())
        }
        let response = await cluster.call(replica, request, timeout: RequestTimeout(deadline), failsIfUnresponsive: true)
        switch response {
        case .inspected(.stored(let storedStamp, _)):
            return storedStamp > stamp
        case .inspected(.missing):
            return true
        default:
            guard let status = response.status else { return false }
            // If a deploy has changed the cache's types, the replica has no readable value to remove.
            return status == .incompatible || WriteConfirmations.Response(status, needsEntry: false) != .missed
        }
    }

    /// - Parameter placement: The placement's digest from before the removal. A later one could name an owner that has missed the removal.
    func noteInvalidation(of key: HashedKey, at stamp: Stamp, under placement: UInt64) {
        let isGenerationFull = pendingRemovals.recent.record(key.hash, .init(stamp: stamp, placement: placement))
        guard isGenerationFull else { return }
        let caches = replicator.caches.byIndex
        let hashes = writes.journal.unreplicatedKeys.compactMap { caches[$0.cache]?.hash($0.bytes) }
        pendingRemovals.recent.startGeneration(keeping: Set(hashes))
    }
}

/// Records which local `invalidate` calls had completed when a read began. The read must not return a value that those calls removed.
///
/// The fence is created before the read, because an invalidation can leave the pending queue while a stale response is still in flight.
package struct InvalidationFence {
    /// A value for this key is stale if its stamp is lower than this stamp.
    fileprivate let keyStamp: Stamp
    fileprivate let hasPendingTags: Bool
}

/// Ensures that reads in this process never return a value that this process has invalidated.
extension UntypedCache {
    package func invalidationFence(for key: HashedKey) -> InvalidationFence {
        let pending = pendingRemovals
        return InvalidationFence(keyStamp: pending.recent.entry(for: key.hash)?.stamp ?? .zero, hasPendingTags: pending.hasTags(in: index))
    }

    /// Returns whether `found` was invalidated before the read began.
    package func isInvalidated(_ found: FoundValue, of key: HashedKey, by fence: InvalidationFence) -> Bool {
        if found.stamp < fence.keyStamp {
            return true
        }
        guard fence.hasPendingTags, found.source != .loaded else { return false }
        // If this peer owns the key, the stored value is current, because pending tag removals were already applied to the local store.
        if found.source == .own, votes == nil, cluster.routing.isOwned(key.hash) {
            return false
        }
        // Also check the tag log. If the removal was acknowledged during the read, it is no longer in the pending queue.
        return pendingRemovals.covers(found.tags, in: index)
            || store.tagLog.isRemoved(found.tags, in: index, clock: found.stamp.clock)
    }

    /// Returns the request for a local load. It can share a running load only if that load began after the key's latest invalidation.
    func localMiss(of key: HashedKey, _ loadKey: LoadKey, load: @escaping @Sendable (Stamp) async -> LoadResult) -> SingleFlight.Miss {
        let keyFence = max(pendingRemovals.recent.loadFence(for: key.hash), store.clearWatermark(index))
        let makeMiss = { @Sendable [cluster] (tagFence: Stamp) in
            let fence = max(keyFence, tagFence)
            return SingleFlight.Miss(key: loadKey, lease: cluster.makeStamp(above: fence), latestKnownStamp: fence, load: load)
        }
        guard dependencyNode.hasInputs || activeRecorder != nil else {
            return missCheckingTags(makeMiss)
        }
        // This peer may be cut off from other peers' invalidations. For a derived value or its input, the reader therefore waits for an
        // older load to end, and then shares a new load with the other readers that have waited.
        let arrival = cluster.makeStamp(above: .zero)
        var miss = makeMiss(.zero)
        miss.retryIfStale = { stamp, _ in stamp < arrival ? makeMiss(arrival) : nil }
        return miss
    }

    /// Whether a pending invalidation forbids keeping a value in the near cache.
    package func hasPendingInvalidation(of key: HashedKey, tags: ValueTags) -> Bool {
        let pending = pendingRemovals
        if pending.isIdle {
            return false
        }
        return pending.covers(key, of: self) || pending.covers(tags, in: index)
    }

    /// Returns the indices of the keys that must be read individually, because this process may have invalidated them. Checking for that
    /// requires a value's stamp and tags, and batch responses contain neither.
    func indicesNeedingFence(in keys: KeyList) -> [Int] {
        let pending = pendingRemovals
        let placement = cluster.routing.digest
        if pending.hasTags(in: index) {
            return Array(0..<keys.count)
        }
        return (0..<keys.count).filter { index in
            if !pending.isIdle, pending.covers(keys.key(index), of: self) {
                return true
            }
            // After a placement change, check recently removed keys too. Their owner may have crashed before replicating the removal.
            guard let recent = pending.recent.entry(for: keys.hashes[index]), recent.placement != placement else { return false }
            return recent.stamp.milliseconds + ByteStore.tombstoneMilliseconds > cluster.milliseconds
        }
    }
}
