/// Builds a placement from each new member list, and passes it to the other components. Updates run one at a time, off the hot path.
package final class PlacementUpdater: Sendable {
    /// The maximum number of replicas of an entry, including the owner.
    package static let copiesMax = 7
    /// The number of copies to assume if this peer has no primary-backup cache. Such a peer still holds slots for other peers' caches.
    package static let defaultCopies = 2
    /// After building a placement, the updater pauses for this multiple of the build's duration, up to a limit. See ``followMembers(_:)``.
    private static let pauseFactor = 9
    private static let pauseMax = TimeSpan.milliseconds(100)

    /// The reason for publishing a routing, which determines the components that must act on it.
    private enum Change {
        /// The member list is new, but the placement is the same.
        case memberList
        case placement
        case primaryBackupCacheAdded
        case strictCacheAdded

        /// Whether the slots must be assigned again.
        var reassignsSlots: Bool { self != .memberList }

        /// Whether the voters of strict caches must adopt the placement.
        var affectsVoters: Bool { self == .placement || self == .strictCacheAdded }
    }

    let placements = RecentPlacements()
    private let lock = Lock(())
    private let cluster: Cluster
    private let caches: CacheRegistry
    private let replicator: Replicator
    private let coherence: NearCoherence
    private let writes: WriteTracking
    private let pendingRemovals: PendingRemovals
    private let removalRetrier: RemovalRetrier
    private let lostSlots: LostSlotTracker
    private let plugins: Plugins

    init(
        cluster: Cluster,
        caches: CacheRegistry,
        replicator: Replicator,
        coherence: NearCoherence,
        writes: WriteTracking,
        pendingRemovals: PendingRemovals,
        removalRetrier: RemovalRetrier,
        lostSlots: LostSlotTracker,
        plugins: Plugins
    ) {
        self.cluster = cluster
        self.caches = caches
        self.replicator = replicator
        self.coherence = coherence
        self.writes = writes
        self.pendingRemovals = pendingRemovals
        self.removalRetrier = removalRetrier
        self.lostSlots = lostSlots
        self.plugins = plugins
    }

    /// Builds the placement for a member list. The replicator receives the placement before any request can use it.
    /// - Returns: Whether the placement has changed.
    @discardableResult
    package func update(view: MembershipView) -> Bool {
        lock.withLock { _ in
            let before = cluster.routing
            // Ignore an older list that arrives late.
            if let current = before.view, current.version >= view.version {
                return false
            }
            cluster.directory.updateMembers(view.members.map(\.record.id), now: ClusterClock.monotonicNow)
            let hasChanged = before.view?.digest != view.digest
            guard let placement = hasChanged ? placements.placement(of: view.placed, digest: view.digest) : before.placement else {
                return false
            }
            if hasChanged {
                lostSlots.update(view, after: before, now: cluster.time)
            }
            if hasChanged, cluster.lifecycle.hasJoined, let previous = before.view {
                replicator.invalidationLog.repeatInvalidations(forArrivalsIn: view, after: previous)
            }
            if let previous = before.view {
                recordDeaths(in: view, since: previous)
            }
            let routing = Routing(placement: placement, me: cluster.me, view: view)
            publish(routing, after: hasChanged ? .placement : .memberList)
            replicator.lease.update { lease, now in lease.update(view, now: now) }
            return hasChanged
        }
    }

    private func recordDeaths(in view: MembershipView, since previous: MembershipView) {
        for member in view.members where member.status == .dead && previous.member(member.record.id)?.status.isPresent == true {
            if member.cause == .silent {
                cluster.health.recordSilentDeath()
            } else {
                coherence.recordCrash()
            }
        }
    }

    /// Reapplies the placement after a cache was registered, because that cache may need more replicas than the existing caches.
    /// - Parameter isStrict: Whether the new cache is strict. Only then are the voters updated, because an update briefly stops voting.
    package func cachesChanged(isStrict: Bool) {
        // If the peer is not listening yet, it will apply the placement for all caches when it starts.
        guard cluster.lifecycle.transport != nil else { return }
        let change: Change = isStrict ? .strictCacheAdded : .primaryBackupCacheAdded
        lock.withLock { _ in publish(cluster.routing, after: change) }
    }

    /// Makes a routing visible to requests, and tells the other components.
    private func publish(_ routing: Routing, after change: Change) {
        let old = cluster.routing.placement
        let new = routing.placement
        var moved: [Slot] = []
        if change.reassignsSlots {
            moved = new.slots(movedSince: old)
            replicator.recordFailedOwners(of: old, in: routing)
        }

        // An observer holds no slots and does not vote.
        let updatesLocalSlots = change.reassignsSlots && !cluster.isObserver
        let effects = updatesLocalSlots ? replicator.decide(placementInput(for: routing)) : []
        // Voting under the old placement must stop before the new one becomes visible.
        if updatesLocalSlots, change.affectsVoters {
            plugins.send(.willChangePlacement(routing))
        }

        // Stop using the near-cache entries of moved slots until the new owners have validated them and registered this peer. This must
        // precede `publish`, after which this peer reports to a new owner. It must also follow it, because a read could still fetch
        // another entry from the old owner until then.
        if !moved.isEmpty {
            coherence.near.markPossiblyStale(moved)
        }
        cluster.table.publish(routing)
        if !moved.isEmpty {
            coherence.near.markPossiblyStale(moved)
        }
        plugins.send(.didChangePlacement(routing, before: old, moved: moved))
        replicator.send(effects)
        writes.journal.replayOrphanedWrites()
        removalRetrier.tick()
    }

    private func placementInput(for routing: Routing) -> ReplicaMachine.Input {
        let caches = caches.all
        var copies = Set(caches.filter { $0.descriptor.quorumSizes == nil }.map(\.descriptor.options.copies))
        if copies.isEmpty {
            copies = [Self.defaultCopies]
        }
        let voterCount = caches.compactMap { $0.descriptor.quorumSizes?.copies }.max() ?? 0
        return .placement(routing.placement, present: routing.reachableMembers, copies: copies.sorted(), voters: voterCount)
    }

    /// Marks local data as stale after this peer was declared dead, because other peers have owned its slots in the meantime.
    package func rejoinedAfterDeclaredDead() {
        replicator.handle(.returned)
        writes.journal.replayOrphanedWrites(wasDeclaredDead: true)
        coherence.near.removeAll()
        coherence.invalidateAll()
    }

    /// Restarts under a new ID, with no slots and no known members.
    package func startOver(as me: PeerID) {
        let removals = replicator.removalsByOwnGroup()
        lock.withLock { _ in
            cluster.table.publish(Routing(placement: .empty, me: me, view: nil))
            plugins.send(.newIdentity(me))
            replicator.startOver(as: me)
        }
        coherence.near.removeAll()
        guard cluster.clock.adoptClusterTime() else { return }
        // The clock has moved backwards, so old stamps would win against new writes.
        replicator.store.resetClearWatermarks()
        coherence.near.reset()
        coherence.bulkInvalidations.withLock { $0.discardRemovals() }
        plugins.send(.clockMovedBack)
        writes.replication.reset()
        writes.fence.reset()
        writes.journal.reset()
        pendingRemovals.startOver()
        replicator.repeatRemovalsAfterRestart(removals)
        coherence.invalidateAll()
    }

    /// Adopts each new member list, until the task is cancelled.
    package func followMembers(_ transport: PeerTransport) async {
        for await view in transport.views {
            // If the placement stays the same, no key moves, so there is no need to wait for locks.
            guard view.digest != cluster.routing.view?.digest else {
                update(view: view)
                continue
            }
            // Building a large placement is expensive, and a rolling deploy triggers many builds. A pause after each build limits the cost
            // to a tenth of a core. The pause is at most 100 ms, because requests for moved keys wait until the peers' placements match.
            var elapsed = TimeSpan.zero
            await writes.gate.whileClosed {
                let startedAt = ClusterClock.monotonicNow
                if update(view: view) {
                    elapsed = ClusterClock.monotonicNow - startedAt
                }
            }
            let pause = min(elapsed * Self.pauseFactor, Self.pauseMax)
            try? await ClusterClock.sleep(for: pause.duration)
        }
    }

    /// Notifies waiting operations when this peer has joined. A peer has joined when discovery is done and the placement includes every
    /// discovered peer. An observer is joined only while it knows a member, so on an observer this method runs until it is cancelled.
    package func followDiscovery(_ transport: PeerTransport) async {
        if cluster.isObserver {
            await followPlacementAsObserver()
            return
        }
        let hasJoined = await cluster.changes.wait {
            !transport.isSearching && transport.view?.digest == cluster.routing.view?.digest
        }
        if hasJoined {
            let census = transport.census
            replicator.lease.update { lease, now in
                lease.record(census, now: now)
                lease.join(now: now)
            }
        }
        cluster.lifecycle.setJoined(hasJoined)
    }

    private func followPlacementAsObserver() async {
        while !Task.isCancelled {
            if await cluster.changes.wait(for: { !cluster.routing.placement.isEmpty }) {
                cluster.lifecycle.setJoined(true)
            }
            if await cluster.changes.wait(for: { cluster.routing.placement.isEmpty }) {
                cluster.lifecycle.setJoined(false)
            }
        }
    }
}
