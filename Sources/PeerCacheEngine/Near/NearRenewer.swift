/// Renews this peer's near-cache entries, so that they outlive `nearFor` for as long as their owners confirm them.
///
/// The renewer keeps a ``NearLease`` for each owner. An entry is not touched when its lease is renewed. Instead, the first read after the
/// entry has expired extends it, and is reported to the owner with the next renewal. The owner thus sees about one read per key and
/// `nearFor`, as it would if the entry were fetched again. ``NearRenewalServer`` is the owner's side.
package final class NearRenewer: Sendable {
    /// With three renewals per `nearFor`, one can fail without any entry expiring.
    private static let renewalsPerLifetime = 3
    /// A longer `nearFor` does not make renewals any rarer.
    private static let lifetimeMax = TimeSpan.milliseconds(900)
    /// An entry under a read lease is extended by at most this much. Its value cannot be loaded again, so the owner must hear of its reads
    /// before a burst of writes evicts it.
    private static let leasedExtensionMax = TimeSpan.milliseconds(200)

    private let cluster: Cluster
    private let caches: CacheRegistry
    private let coherence: NearCoherence
    private let replicator: Replicator
    private let server: NearRenewalServer
    private let leases = Lock(SortedMap<PeerID, NearLease>())
    private let handledSuspensions: Atomic<TimeSpan>
    private let hasWantedCopiesWithoutNearCache = Atomic(false)

    init(cluster: Cluster, caches: CacheRegistry, coherence: NearCoherence, replicator: Replicator, server: NearRenewalServer) {
        self.cluster = cluster
        self.caches = caches
        self.coherence = coherence
        self.replicator = replicator
        self.server = server
        handledSuspensions = Atomic(cluster.clock.suspendedTime)
    }

    /// Handles a read of an expired entry, and returns whether the entry has been extended.
    func extend(_ key: KeyView, in cache: CacheDescriptor) -> Bool {
        let routing = cluster.routing
        let now = ClusterClock.monotonicNow.roundedDownToMilliseconds
        guard let owner = routing.owner(key.hash) else { return false }
        var needsConfirmation = false
        let isExtended = coherence.near.extend(hash: key.hash, cache: cache.index.value, key: key.bytes, now: now) { clock in
            needsConfirmation = owner != routing.me
            var expiry = MonotonicTime.zero
            leases.withLock { leases in
                leases.change(owner, default: NearLease()) { lease in
                    lease.recordRead(of: key.bytes, in: cache.nameBytes, clock: clock, now: now)
                    if cache.usesReadLeases {
                        lease.wantReadLease()
                        expiry = lease.readLeaseEnd
                    } else {
                        expiry = (lease.confirmedAt ?? .zero) + cache.nearFor
                    }
                }
            }
            // An owner invalidates its own entries directly, so it needs no confirmation as long as it is certain to be the owner.
            if owner == routing.me, replicator.acceptsWrites(key.hash) {
                expiry = cache.usesReadLeases ? replicator.lease.endOfWrites : now + cache.nearFor
            }
            return cache.usesReadLeases ? min(expiry, now + Self.leasedExtensionMax) : expiry
        }
        // Until a renewal is confirmed, all expired entries from this owner are misses, so do not wait for the next tick.
        if !isExtended, needsConfirmation {
            renewIfDue(at: owner, now: now)
        }
        return isExtended
    }

    /// Returns the checkpoint of a valid permit to read this peer's own copies, or `nil` if there is none.
    func checkpoint(for interest: ReplicaInterest, from owner: PeerID, _ routing: Routing) -> Checkpoint? {
        let permit = leases.withLock { $0[owner]?.permits.permit(for: interest) }
        guard let permit, permit.placement == routing.digest, readLeaseNow < permit.expires else { return nil }
        return permit.checkpoint
    }

    /// Whether a cache without a near cache has ever asked for a permit. A permit outlives the registration that has asked for it.
    var readsCopiesWithoutNearCache: Bool { hasWantedCopiesWithoutNearCache.load(ordering: .acquiring) }

    func requestPermit(for interest: ReplicaInterest, from owner: PeerID) {
        if interest.isForPort {
            hasWantedCopiesWithoutNearCache.store(true, ordering: .releasing)
        }
        let now = ClusterClock.monotonicNow.roundedDownToMilliseconds
        leases.withLock { leases in
            leases.change(owner, default: NearLease()) { lease in
                lease.addCredit(now: now)
                lease.wantPermit(for: interest)
            }
        }
        renewIfDue(at: owner, now: now)
    }

    /// Reports a read of this peer's own copy with the next renewal.
    func recordReplicaRead(of key: HashedKey, stamp: Stamp, _ interest: ReplicaInterest, owner: PeerID) {
        let now = ClusterClock.coarseNow
        key.withView { key in
            leases.withLock { leases in
                leases.change(owner, default: NearLease()) { lease in
                    lease.recordCopyRead(of: key.bytes, hash: key.hash, interest, clock: stamp.clock, now: now)
                }
            }
        }
    }

    /// The monotonic time, plus any suspension of the host that ``resume(afterSuspensionsOf:)`` has not handled yet. The monotonic clock
    /// stands still during a suspension, but an owner's clock does not.
    var readLeaseNow: MonotonicTime { ClusterClock.continuousNow - handledSuspensions.load(ordering: .acquiring) }

    /// Ends all read leases and drops all entries after the host was suspended.
    /// - Parameter total: The time for which the host has been suspended since it started.
    package func resume(afterSuspensionsOf total: TimeSpan) {
        leases.withLock { leases in
            leases.updateAll { _, lease in lease.endReadLease() }
        }
        // The entries may be older than they appear. Validating them would not be enough, because they would then outlive their TTLs.
        coherence.near.removeAll()
        handledSuspensions.store(total, ordering: .releasing)
    }

    private func renewIfDue(at owner: PeerID, now: MonotonicTime) {
        let interval = renewalInterval()
        let placement = cluster.routing.digest
        let renewal = leases.withLock { beginRenewal(in: &$0, at: owner, now: now, interval: interval, placement: placement) }
        if let renewal {
            send(renewal, to: owner, timing: .immediate)
        }
    }

    private func beginRenewal(
        in leases: inout SortedMap<PeerID, NearLease>,
        at owner: PeerID,
        now: MonotonicTime,
        interval: TimeSpan,
        placement: UInt64
    ) -> NearRenewal? {
        let renewal = leases.change(owner) { lease in
            lease.beginRenewal(now: now, interval: interval, placement: placement, checkpoint: coherence.near.makeCheckpoint)
        }
        return renewal.flatMap(\.self)
    }

    /// Suspends the entries that could outlive the owners' memory of this peer, because they may be about to declare it dead.
    func suspendLongLivedEntriesIfCutOff() {
        guard !cluster.isObserver, replicator.lease.isOutOfContact else { return }
        for cache in caches.all where cache.descriptor.renewsNearEntries {
            if cache.descriptor.nearFor > InvalidationSender.departedReaderLifetime {
                coherence.near.markPossiblyStale(cache: cache.descriptor.index.value)
            }
        }
    }

    /// Sends the renewals that are due. Called every 100 ms.
    func tick() {
        let now = ClusterClock.monotonicNow.roundedDownToMilliseconds
        let hasActiveLease = leases.withLock { leases in leases.values.contains { $0.isActive(at: now) } }
        guard hasActiveLease else { return }
        let interval = renewalInterval()
        let routing = cluster.routing
        let due = leases.withLock { leases in
            for owner in leases.keys where routing.placement.index(of: owner) == nil {
                leases[owner] = nil
            }
            return routing.placement.members.compactMap { member -> (owner: PeerID, renewal: NearRenewal)? in
                let renewal = beginRenewal(in: &leases, at: member.id, now: now, interval: interval, placement: routing.digest)
                return renewal.map { (member.id, $0) }
            }
        }
        // A short `nearFor` leaves no time to spare, and neither does a read lease.
        let timing: WriteTiming = interval > ClusterClock.tickInterval ? .deferrable : .immediate
        for (owner, renewal) in due {
            if owner == routing.me {
                // This peer's own lease only collects reads. It is never confirmed, because `extend` checks the ownership lease instead.
                server.countReads(renewal.reads, of: owner)
                finish(.failed, of: owner)
            } else {
                send(renewal, to: owner, timing: renewal.wantsReadLease ? .immediate : timing)
            }
        }
    }

    private func renewalInterval() -> TimeSpan {
        var shortestLifetime = Self.lifetimeMax
        for cache in caches.all where cache.descriptor.renewsNearEntries && !cache.descriptor.usesReadLeases {
            shortestLifetime = min(shortestLifetime, cache.descriptor.nearFor)
        }
        let interval = (shortestLifetime / Self.renewalsPerLifetime).roundedDownToMilliseconds
        // Subtract half a tick, so that a tick that comes slightly early does not delay the renewal until the next one.
        return interval - min(interval, ClusterClock.tickInterval / 2)
    }

    private func send(_ renewal: NearRenewal, to owner: PeerID, timing: WriteTiming) {
        guard let connection = cluster.directory.connection(to: owner) else {
            finish(.failed, of: owner)
            return
        }
        cluster.counters.add(.nearRenewals)
        let deadline = cluster.makeDeadline().time
        connection.call(Message(.renewNear, body: renewal.bytes), until: deadline, timing: timing) { [weak self] response in
            self?.received(response, from: owner)
        }
    }

    private func received(_ response: Response, from owner: PeerID) {
        guard case .body(let body) = response, let confirmation = body.withUnsafeReadableBytes({ try? NearConfirmation($0) }) else {
            finish(.failed, of: owner)
            return
        }
        if confirmation.removals.isEmpty {
            complete(with: confirmation, from: owner)
            return
        }
        // Removing tags may have to wait for a sweep of the store, so it must not run on the event loop.
        let task = cluster.tasks.start { self.complete(with: confirmation, from: owner) }
        if task == nil {
            finish(.failed, of: owner)
        }
    }

    private func complete(with confirmation: NearConfirmation, from owner: PeerID) {
        let outcome = apply(confirmation, from: owner)
        finish(outcome, of: owner)
    }

    /// Invalidates all entries that the confirmation shows to be possibly stale.
    private func apply(_ confirmation: NearConfirmation, from owner: PeerID) -> NearLease.Outcome {
        // If an invalidation is missing, this drops all entries from the owner. Entries that are fetched later can still be confirmed.
        _ = coherence.mayCache(confirmation.number, from: owner)
        if !confirmation.lostSlots.isEmpty {
            // Skip the slots that are known to have moved, because their entries come from the new owner.
            let placement = cluster.routing.placement
            coherence.near.markPossiblyStale(confirmation.lostSlots.slots.filter { placement.owner(of: $0) == owner })
        }
        for removals in confirmation.removals {
            guard let cache = removals.cache.withUnsafeBytes({ caches[$0] }) else { continue }
            let latestClock = removals.tags.reduce(max(removals.clearedThrough, removals.unlistedThrough)) { max($0, $1.clock) }
            guard cluster.clock.accepts(Stamp(clock: latestClock, origin: 0)) else { return .failed }
            coherence.near.raiseClearWatermark(cache.index.value, to: Stamp(clock: removals.clearedThrough, origin: 0))
            coherence.near.distrustTaggedCopies(in: cache.index.value, through: removals.unlistedThrough)
            if !removals.tags.isEmpty {
                removeTags(removals.tags, in: cache)
            }
            if removals.isIncomplete {
                coherence.near.markPossiblyStale(cache: cache.index.value)
            }
        }
        return .confirmed(position: confirmation.position, readLease: confirmation.readLease, checkpoints: confirmation.checkpoints)
    }

    /// Applies the tag removals that this peer has missed. They also affect the values that it owns, so its own readers must learn of them.
    private func removeTags(_ records: [TagRemovalRecord], in cache: UntypedCache) {
        let log = cache.entries.store.tagLog
        let discardedClock = log.discardedClock(in: cache.index)
        let missed = records.filter { !log.isRemoved(ValueTags([$0.tag]), in: cache.index, clock: $0.clock) }
        // A record that the log may have discarded is not passed on. It could otherwise circulate between the peers forever.
        cache.entries.store.removeTags(missed.filter { $0.clock <= discardedClock }, in: cache.index)
        let new = missed.filter { $0.clock > discardedClock }
        if !new.isEmpty {
            cache.bulkRemover.catchUp(with: new)
        }
    }

    private func finish(_ outcome: NearLease.Outcome, of owner: PeerID) {
        leases.withLock { $0[owner]?.finish(outcome) }
    }
}
