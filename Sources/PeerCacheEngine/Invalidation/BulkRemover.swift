/// Removes many of a cache's values at once, by their tags or by their age (`protocol.md, "Tags"`). It leaves derived values alone.
package final class BulkRemover: Sendable {
    private let cluster: Cluster
    private let lease: LeaseKeeper
    private let cache: CacheDescriptor
    private let caches: CacheRegistry
    private let store: ByteStore
    private let near: NearStore
    private let coherence: NearCoherence
    private let nearCache: NearEntries
    private let pendingRemovals: PendingRemovals
    private let tagForwarder: TagRemovalForwarder
    let backingStore: (any BackingStore)?
    private let missed = Lock(MissedRemovals())
    /// Held while missed removals are applied, so that a second member's report cannot let the merge proceed meanwhile.
    private let sweepLock = Lock(())
    private let registeredAt = ClusterClock.monotonicNow
    /// A cache that is registered later has missed the earlier removals of its own group too.
    private let wasRegisteredBeforeJoin: Bool

    init(cache: CacheDescriptor, services: PeerServices, nearCache: NearEntries, backingStore: (any BackingStore)?) {
        self.cache = cache
        cluster = services.cluster
        lease = services.replicator.lease
        caches = services.replicator.caches
        store = services.store
        near = services.coherence.near
        coherence = services.coherence
        pendingRemovals = services.pendingRemovals
        tagForwarder = services.tagForwarder
        self.nearCache = nearCache
        self.backingStore = backingStore
        wasRegisteredBeforeJoin = !services.cluster.lifecycle.hasJoined
    }

    /// Removes tags on this peer, and leaves their removal on the other members to ``PendingRemovals``.
    func queueRemoval(of tags: [HashedTag]) {
        // Queue the removal before creating its stamp. The stamp is then newer than any value that a concurrent read has near-cached.
        pendingRemovals.enqueue(tags, in: cache.index)
        let clock = cluster.makeStamp(above: .zero).clock
        removeLocally(tags.map { TagRemovalRecord(tag: $0, clock: clock) })
    }

    /// Like ``queueRemoval(of:)``, for the whole cache.
    func queueClear() {
        pendingRemovals.enqueue(.cache(cache.index))
        clearLocally(upTo: cluster.makeStamp(above: .zero))
    }

    /// Invalidates this peer's stored and near-cache entries up to `stamp`. Loads that began before `stamp` will not store their results.
    package func clearLocally(upTo stamp: Stamp) {
        // The replicas are emptied later, so their Redis ports could return a value after this peer has reported a miss.
        if nearCache.subscribers.includesPorts {
            _ = nearCache.subscribers.pause(until: ClusterClock.monotonicNow)
        }
        for index in caches.indices(sharingNameWith: cache) {
            store.raiseClearWatermark(index, to: stamp)
        }
        near.raiseClearWatermark(cache.index.value, to: stamp)
        if cache.renewsNearEntries || cache.hasReadableCopies {
            coherence.bulkInvalidations.withLock { $0.recordClear(of: cache.nameBytes, through: stamp.clock) }
        }
    }

    package func clearBackingStore(upTo stamp: Stamp) async {
        guard let backingStore else { return }
        await withCheckedContinuation { continuation in backingStore.clear(cache.index, upTo: stamp) { continuation.resume() } }
    }

    /// Applies removals to this peer's store, near cache and running loads.
    func removeLocally(_ records: [TagRemovalRecord]) {
        for index in caches.indices(sharingNameWith: cache) {
            store.removeTags(records, in: index)
        }
        if cache.renewsNearEntries || cache.hasReadableCopies {
            coherence.bulkInvalidations.withLock { $0.recordRemovals(records, in: cache.nameBytes) }
        }
    }

    /// Invalidates the near caches that a removal's caller does not contact. Call this after the removal has been applied here.
    func invalidateReaders(except recipients: [UInt32]) -> PendingReaders? {
        // Another region names no recipients when it clears a cache.
        guard !recipients.isEmpty, let wait = nearCache.readerWait else { return nil }
        return coherence.acknowledgements.invalidateReaders(of: cache, waiting: wait, except: recipients)
    }

    /// Empties the cache on all members of this peer's cluster, and returns the stamp of the removal.
    func clear(until deadline: MonotonicTime, waiting policy: WaitPolicy) async throws -> Stamp {
        let removal = ClusterRemoval(cluster: cluster, lease: lease, cache: cache, deadline: deadline, policy: policy) { [self] attempt in
            clearLocally(upTo: attempt.stamp)
            await clearBackingStore(upTo: attempt.stamp)
            _ = await invalidateReaders(except: attempt.recipients(caller: cluster.me))?.wait()
        } send: { [self] attempt, member in
            let scope = RemovalScope(placement: attempt.placement)
            let body = WireTagRemovals(records: [], recipients: attempt.recipients(caller: cluster.me)).bytes
            return await attempt.send(cache.message(.clear(upTo: attempt.stamp, scope), body: body), to: member.id, in: cluster)
        }
        var stamp = try await removal.run()
        // Until the removal reached it, a member could read an old value from the tier and store it under a newer stamp.
        // An observer does not know whether the members have a tier.
        if cache.hasBackingStore || cluster.isObserver {
            stamp = try await removal.run()
        }
        return stamp
    }

    /// Removes tags on all members of this peer's cluster, and returns the stamp of the removal.
    func removeTags(_ tags: [HashedTag], until deadline: MonotonicTime, waiting policy: WaitPolicy) async throws -> Stamp {
        let removal = ClusterRemoval(cluster: cluster, lease: lease, cache: cache, deadline: deadline, policy: policy) { [self] attempt in
            let records = attempt.records(for: tags[...])
            removeLocally(records)
            let recipients = attempt.recipients(caller: cluster.me)
            tagForwarder.forward(records, of: cache, except: recipients)
            _ = await invalidateReaders(except: recipients)?.wait()
        } send: { [self] attempt, member in
            let scope = RemovalScope(placement: attempt.placement)
            return await attempt.sendRemoval(of: tags, from: cache, scope, to: member.id, in: cluster)
        }
        return try await removal.run()
    }

    /// Removes tags on all members of another region's cluster, and returns the stamp of the removal.
    package static func removeTags(
        _ tags: [HashedTag],
        from cache: CacheDescriptor,
        inRegion region: Cluster,
        until deadline: MonotonicTime
    ) async throws -> Stamp {
        let removal = ClusterRemoval(cluster: region, lease: nil, cache: cache, deadline: deadline, policy: .untilTimeout) { _ in
            // This peer is only an observer of that cluster, so it has nothing to remove.
        } send: { attempt, member in
            let scope = RemovalScope(placement: attempt.placement, isFromRegion: true)
            return await attempt.sendRemoval(of: tags, from: cache, scope, to: member.id, in: region)
        }
        return try await removal.run()
    }
}

// MARK: Missed removals

extension BulkRemover {
    /// Applies a clear that its caller has sent. It was not missed, even if another member's report has overtaken it.
    func receiveClear(upTo stamp: Stamp) {
        clearLocally(upTo: stamp)
        missed.withLock { $0.forgetClear(at: stamp.clock) }
    }

    /// Like ``receiveClear(upTo:)``, for tags.
    func receive(_ records: [TagRemovalRecord]) {
        removeLocally(records)
        missed.withLock { $0.forget(records) }
    }

    /// Applies a clear that another member has reported.
    func catchUp(withClearUpTo stamp: Stamp) {
        if stamp > store.clearWatermark(cache.index), let removal = missedRemoval(at: stamp.clock) {
            missed.withLock { $0.recordClear(removal) }
        }
        clearLocally(upTo: stamp)
    }

    /// Applies tag removals that another member has passed on.
    func catchUp(with records: [TagRemovalRecord]) {
        let log = store.tagLog
        let discardedClock = log.discardedClock(in: cache.index)
        for record in records where record.clock > discardedClock {
            let isKnown = log.isRemoved(ValueTags([record.tag]), in: cache.index, clock: record.clock)
            guard !isKnown, let removal = missedRemoval(at: record.clock) else { continue }
            missed.withLock { $0.record(removal, of: record.tag) }
        }
        removeLocally(records)
    }

    private func missedRemoval(at clock: ClockReading) -> MissedRemovals.Removal? {
        let learnedAt = cluster.makeStamp(above: .zero)
        let age: TimeSpan = ClusterClock.monotonicNow - registeredAt
        let mayFollowRegistration = clock.later(by: ClusterTime.offsetMax) >= learnedAt.clock.earlier(by: age)
        guard mayFollowRegistration || wasRegisteredBeforeJoin else { return nil }
        return MissedRemovals.Removal(clock: clock, learnedAt: learnedAt)
    }

    /// Call this if the clock has moved backwards.
    func forgetMissedRemovals() {
        missed.withLock { $0 = MissedRemovals() }
    }

    /// Removes the values that were written without knowledge of a removal. If this peer has missed any, it takes O(entries in the store).
    func applyMissedRemovals(at meeting: GroupMeeting) {
        sweepLock.withLock { _ in
            let removals = missed.withLock { $0.take(at: meeting) }
            if !removals.isEmpty {
                removeValues(coveredBy: removals, at: meeting)
            }
        }
    }

    private func removeValues(coveredBy removals: MissedRemovals, at meeting: GroupMeeting) {
        let now = cluster.clock.tick()
        for slot in Slot.all {
            let trace = removalTrace(at: meeting)
            let overruled = store.overruleValues(of: cache.index, in: slot, now: now, leaving: trace) { stamp, tags in
                removals.covers(stamp, tags: tags, at: meeting)
            }
            guard !overruled.isEmpty else { continue }
            coherence.repaired(slot)
            if meeting.isYounger {
                removeFromBackingStore(overruled)
            } else {
                pendingRemovals.propagateRemoval(of: overruled)
            }
        }
    }

    private func removalTrace(at meeting: GroupMeeting) -> OverruledValue.Trace {
        // A tombstone or a watermark would also remove what the established side has written after its removal.
        guard !meeting.isYounger else { return .nothing }
        // Without a limit, the tombstones of a large cache would push out those of logouts, which the merge still needs.
        return pendingRemovals.hasRoomForMerge ? .tombstone : .watermark
    }

    /// The tier orders writes by their stamps, so it keeps any later value.
    private func removeFromBackingStore(_ values: [OverruledValue]) {
        guard let backingStore else { return }
        for value in values {
            backingStore.writeBehind(value.key, hash: cache.key(value.key.bytes).hash, value.tombstoneStamp.successor)
        }
    }
}

extension ClusterRemoval.Attempt {
    /// Sends the tags to one member in batches, and returns whether the member acknowledged all of them.
    fileprivate func sendRemoval(
        of tags: [HashedTag],
        from cache: CacheDescriptor,
        _ scope: RemovalScope,
        to member: PeerID,
        in cluster: Cluster
    ) async -> Bool {
        var isAcknowledged = true
        for batch in tags.slices(of: WireTagRemovals.countMax) {
            let body = WireTagRemovals(records: records(for: batch), recipients: recipients(caller: cluster.me)).bytes
            let request = Request.removeTags(scope)
            let message = scope.isFromRegion ? cache.messageToAllVersions(request, body: body) : cache.message(request, body: body)
            // A member with another placement applies a batch without acknowledging it, so it gets the later ones too.
            if await !send(message, to: member, in: cluster) {
                isAcknowledged = false
            }
        }
        return isAcknowledged
    }

    fileprivate func records(for tags: ArraySlice<HashedTag>) -> [TagRemovalRecord] {
        tags.map { TagRemovalRecord(tag: $0, clock: stamp.clock) }
    }

    fileprivate func recipients(caller: PeerID) -> [UInt32] {
        [caller.originTag] + members.map(\.id.originTag)
    }
}
