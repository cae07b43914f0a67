/// Reads the copies that this peer stores as a replica, as far as their owners permit (`protocol.md, "Reads at replicas"`).
///
/// A copy is used under the same rule as a near-cache entry: the owner must have confirmed it recently, and no invalidation may have
/// outdated it. ``ReplicaSubscribers`` is the owner's side.
package final class ReplicaReader: Sendable {
    /// The Redis port leaves a value with less time to live to its owner. A copy expires slightly later than the owner's value, so a client
    /// could otherwise see the key disappear and return.
    private static let portTimeToLiveMin = TimeSpan.seconds(1)

    private let cache: CacheDescriptor
    private let replicator: Replicator
    private let entries: CacheEntries
    private let nearCache: NearEntries
    /// What ordinary reads ask the owners for, or `nil` if they do not use copies.
    let configuredInterest: ReplicaInterest?
    /// What the Redis port's reads ask the owners for, or `nil` if they do not use copies. Those reads must see all writes.
    private let allWritesInterest: ReplicaInterest?

    init(services: PeerServices, local: LocalLayer) {
        let cache = local.descriptor
        self.cache = cache
        replicator = services.replicator
        entries = local.entries
        nearCache = local.nearCache

        let hasReplicas = cache.hasReadableCopies && cache.failure == nil && !local.cluster.isObserver
        // Changes wait for a lease only if the values are cache-only, or if they belong to the Redis port.
        let interest = ReplicaInterest(
            cache: cache.nameBytes,
            fingerprint: cache.typeFingerprint,
            copies: cache.copies,
            nearFor: cache.nearFor,
            needsReadLease: cache.usesReadLeases || cache.sharesCopiesWithPorts
        )
        configuredInterest = hasReplicas && cache.usesNear ? interest : nil
        allWritesInterest = hasReplicas && cache.sharesCopiesWithPorts ? interest : nil
    }

    /// Returns this peer's copy of a key that another peer owns, or `nil` if the owner has to be asked.
    package func read(
        _ key: HashedKey,
        freshness: ReadIntent.Freshness,
        sizes: CacheEntries.Sizes = .all,
        _ routing: Routing
    ) -> FoundValue? {
        guard let interest = freshness == .allWrites ? allWritesInterest : configuredInterest else { return nil }
        guard routing.isReplica(key.slot, copies: cache.copies), let owner = routing.owner(key.hash), owner != routing.me else {
            return nil
        }
        // A loader's inputs must be as new as its own start, even while a change is still running.
        guard !NearReader.isBypassed else { return nil }
        guard let checkpoint = nearCache.nearRenewer.checkpoint(for: interest, from: owner, routing) else {
            requestPermit(for: interest, from: owner, ifStoring: key)
            return nil
        }

        // The order matters: the checkpoint says nothing about the state of the store before it was received.
        guard isInSync(key.slot) else { return nil }
        // A missing key may have been evicted here, and only the owner can reload an expired one.
        guard var found = entries.storedValue(key, sizes: sizes), !found.isExpired else { return nil }
        guard !mayBeStale(found, of: key, since: checkpoint) else { return nil }
        guard freshness == .configured || !mayDifferElsewhere(found, of: key, since: checkpoint) else { return nil }

        nearCache.nearRenewer.recordReplicaRead(of: key, stamp: found.stamp, interest, owner: owner)
        // The owner has not registered this peer for the key, so a near-cache entry must be validated first.
        found.isCacheable = false
        return found
    }

    /// Returns whether a key's copy has been invalidated after `stamp`, if the Redis port may have read that copy.
    package func mayHaveInvalidatedCopy(of key: HashedKey, since stamp: Stamp, _ routing: Routing) -> Bool {
        guard allWritesInterest != nil, routing.isReplica(key.slot, copies: cache.copies), !routing.isOwned(key.hash) else { return false }
        return nearCache.coherence.arrivals.latest(for: key.hash) > stamp.clock
    }

    /// Returns whether a Redis client could get an older answer from another peer after it has read this copy.
    private func mayDifferElsewhere(_ found: FoundValue, of key: HashedKey, since checkpoint: Checkpoint) -> Bool {
        if let ttl = found.ttl, ttl.timeSpan < Self.portTimeToLiveMin {
            return true
        }
        // A new copy can arrive here before its invalidation has reached another replica. The next checkpoint shows that all have it.
        let hasOtherReplicas = cache.copies > 2
        return hasOtherReplicas && nearCache.near.mayHaveChanged(hash: key.hash, since: checkpoint)
    }

    private func mayBeStale(_ found: FoundValue, of key: HashedKey, since checkpoint: Checkpoint) -> Bool {
        let near = nearCache.near
        if !found.tags.isEmpty, near.mayHaveMissedTagRemoval(in: cache.index.value, stamp: found.stamp) {
            return true
        }
        return near.mayBeStale(hash: key.hash, cache: cache.index.value, stamp: found.stamp, since: checkpoint)
    }

    /// A permit makes changes wait for this peer, so it is requested only if it would have saved a request.
    private func requestPermit(for interest: ReplicaInterest, from owner: PeerID, ifStoring key: HashedKey) {
        guard isInSync(key.slot), key.withView(entries.storedInfo)?.isTombstone == false else { return }
        nearCache.nearRenewer.requestPermit(for: interest, from: owner)
    }

    private func isInSync(_ slot: Slot) -> Bool {
        guard replicator.isInSync(slot) else { return false }
        return replicator.lease.isHeld && !replicator.resumption.withholdsValues(of: cache)
    }
}

extension ReplicaInterest {
    /// Whether a Redis port wants to read the copies. All other readers of copies also have a near cache.
    var isForPort: Bool { nearFor == .zero }
}
