/// Answers the renewals of peers that keep this peer's values in their near caches. ``NearRenewer`` is the reader's side.
struct NearRenewalServer: Sendable {
    let cluster: Cluster
    let caches: CacheRegistry
    let coherence: NearCoherence
    let replicator: Replicator
    let replication: ReplicationTracker

    private var lease: LeaseKeeper { replicator.lease }

    func serve(_ message: IncomingMessage) {
        let reply = message.reply
        let reader = reply.connection.peer
        guard let renewal = try? NearRenewal(message.body) else {
            reply.reject(.malformed)
            return
        }
        countReads(renewal.reads, of: reader)
        // Use the shorter lease that applies to writes. Once that has lapsed, another peer may have replaced this one and changed values.
        guard lease.allowsWrites else {
            reply.send(cluster.notOwner)
            return
        }
        let confirmation = confirmation(of: renewal, for: reader)
        reply.send(.body(ByteBuffer(bytes: confirmation.bytes)))
    }

    private func confirmation(of renewal: NearRenewal, for reader: PeerID) -> NearConfirmation {
        guard let validation = renewal.validation else {
            let leaseEnd = readLeaseEnd(for: renewal, of: reader)
            let checkpoints = renewal.interests.map { checkpoint(for: $0, in: renewal, of: reader) }
            var confirmation = coherence.confirmation(for: reader, after: renewal.position, leaseEnd: leaseEnd)
            confirmation.checkpoints = checkpoints
            return confirmation
        }
        // Read the number first, so that every invalidation of a validated entry has a higher one.
        let number = coherence.latestNumber(for: reader)
        return NearConfirmation(number: number, position: renewal.position, verdicts: verdicts(on: validation, of: reader))
    }

    /// Returns the latest time until which a renewal may get a read lease.
    private func readLeaseEnd(for renewal: NearRenewal, of reader: PeerID) -> MonotonicTime {
        guard renewal.wantsReadLease, coherence.acknowledgements.mayHoldReadLease(reader) else { return .distantPast }
        let now = ClusterClock.monotonicNow
        let delay = coherence.sender.measureDelay(of: renewal, from: reader, at: now)
        // A read lease must end before another peer can replace this one, because that peer would not know of it.
        return min(lease.endOfWrites, now + NearLease.readLeaseMax - delay)
    }

    /// Subscribes a replica to a cache's changes. Returns zero unless the replica may read its own copies.
    private func checkpoint(for interest: ReplicaInterest, in renewal: NearRenewal, of replica: PeerID) -> Checkpoint {
        let routing = cluster.routing
        guard let cache = interest.cache.withUnsafeBytes({ caches[$0] }) else { return .zero }
        guard renewal.placement == routing.digest, cache.descriptor.accepts(interest) else { return .zero }

        let subscribers = cache.nearCache.subscribers
        guard !subscribers.isPaused else { return .zero }
        let slots = subscribers.subscribe(replica, interest, routing)
        // During a takeover, the previous owner may still accept writes that this peer knows nothing of.
        let isAuthoritative = replicator.servesAll(slots) && !cache.owner.mayHaveMissedChanges
        let progress = isAuthoritative ? replication.currentProgress : nil
        return subscribers.checkpoint(for: replica, toward: renewal.checkpoint, progress)
    }

    /// Compares a reader's suspended entries with the stored values. The reader may be this peer.
    func verdicts(on validation: NearValidation, of reader: PeerID) -> [NearValidation.Verdict] {
        guard let cache = validation.cache.withUnsafeBytes({ caches[$0] }) else {
            // A new instance may register the cache in a moment.
            return validation.verdicts { _, _ in .notServed }
        }
        guard cache.descriptor.renewsNearEntries else { return [] }
        let routing = cluster.routing
        return validation.verdicts { key, stamp in
            let key = KeyView(bytes: key, hash: cache.descriptor.secret.hash(key))
            return cache.sharing.validate(key, stamp, for: reader, routing)
        }
    }

    /// Treats a peer's near-cache hits like reads of the stored values, which protects those values from eviction and refreshes them.
    ///
    /// If this peer no longer stores a value, it invalidates the reader's entry. The next read then loads the value again, so that it is
    /// stored and replicated before the entry expires.
    func countReads(_ reads: [NearRenewal.Reads], of reader: PeerID) {
        let routing = cluster.routing
        for cacheReads in reads {
            guard let cache = cacheReads.cache.withUnsafeBytes({ caches[$0] }) else { continue }
            var hashes: [UInt64] = []
            hashes.reserveCapacity(cacheReads.clocks.count)
            cacheReads.forEach { key, _ in hashes.append(cache.descriptor.secret.hash(key)) }

            let isTracked = cache.descriptor.renewsNearEntries || !cache.nearCache.subscribers.isEmpty
            var index = 0
            cacheReads.forEach { key, clock in
                if index.isMultiple(of: ByteStore.prefetchBatchSize) {
                    cache.entries.store.prefetch(hashes[index...].prefix(ByteStore.prefetchBatchSize))
                }
                let key = KeyView(bytes: key, hash: hashes[index])
                index += 1
                if isTracked, cache.owner.touch(key, routing)?.clock == clock {
                    coherence.keepTracking(key.hash)
                } else {
                    dropOutdatedCopy(of: key, through: clock, in: cache, at: reader)
                    coherence.invalidate(key.hash, through: clock, at: reader)
                }
            }
        }
    }

    /// Makes a replica drop a copy that it has read, if this peer has evicted or replaced that value.
    private func dropOutdatedCopy(of key: KeyView, through clock: ClockReading, in cache: UntypedCache, at replica: PeerID) {
        guard cache.nearCache.subscribers.includes(replica, for: key.hash), replicator.acceptsWrites(key.hash) else { return }
        let info = cache.entries.storedInfo(key)
        let known = cache.entries.latestKnownStamp(key)
        let isOutdated = info == nil ? known.clock >= clock : known.clock > clock
        guard isOutdated else { return }
        let key = HashedKey(bytes: Array(key.bytes), hash: key.hash)
        cache.replicaWriter.dropCopies(of: key, below: Stamp(clock: clock, origin: .max), at: [replica])
    }
}
