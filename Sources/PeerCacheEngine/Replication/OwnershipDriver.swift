/// Drives the ``OwnershipMachine``, and announces the weight that it decides on.
///
/// It runs on the ``LibraryExecutor``, so a peer can step back while the application blocks its thread pool.
package final class OwnershipDriver: Sendable {
    private let machine = Lock(OwnershipMachine())
    private let cluster: Cluster
    private let caches: CacheRegistry
    private let replicator: Replicator
    private let placements: RecentPlacements

    init(cluster: Cluster, caches: CacheRegistry, replicator: Replicator, placements: RecentPlacements) {
        self.cluster = cluster
        self.caches = caches
        self.replicator = replicator
        self.placements = placements
    }

    /// Forgets the past, because the peer restarts with a new ID and a new record.
    package func startOver() {
        machine.withLock { $0 = OwnershipMachine() }
        replicator.lease.sicknessReports.withLock { $0 = SicknessReports() }
    }

    /// Returns why a joiner is not ready yet. A peer that has stepped back stays ready.
    package func unreadyReason(in routing: Routing) -> String? {
        guard routing.view?.member(routing.me)?.record.withholdsWeight == true else { return nil }
        let machine = machine.withLock { $0 }
        if machine.hasSteppedBack {
            return nil
        }
        if machine.isCopying {
            return "\(replicator.slotsToCopyAhead) slots are being copied before this peer owns them"
        }
        return "this peer does not own its slots yet; it waits longer after repeated crashes"
    }

    /// Makes the first decision when the search ends. Call it before the peer counts as joined, so that a founder's calls find an owner.
    package func decideAfterSearch(_ transport: PeerTransport) async {
        guard transport.view?.member(cluster.me)?.record.withholdsWeight == true else { return }
        let hasSearchEnded = await cluster.changes.wait { !transport.isSearching }
        guard hasSearchEnded, case .discovering = cluster.lifecycle.currentPhase, let view = transport.view else { return }
        machine.withLock { $0 = OwnershipMachine(joiningAt: ClusterClock.monotonicNow) }
        await step(in: view, transport)
    }

    /// Runs from when the peer has joined until it begins to stop.
    package func run(_ transport: PeerTransport) async {
        guard !cluster.isObserver else { return }
        await cluster.changes.wait { cluster.lifecycle.isRunning }
        while !Task.isCancelled, cluster.lifecycle.isRunning, let view = cluster.routing.view {
            await step(in: view, transport)
            await waitForNextStep(after: view)
        }
        if machine.withLock({ $0.isCopying }) {
            replicator.copyAhead(for: nil)
        }
    }

    private func waitForNextStep(after view: MembershipView) async {
        guard machine.withLock({ $0.withholdsWeight }) else {
            await ClusterClock.waitForNextTick()
            return
        }
        // If the last owner leaves, no key has an owner until this peer reacts.
        let nextTick = ClusterClock.monotonicNow + ClusterClock.tickInterval
        _ = await cluster.table.waitForChange(of: view.digest, deadline: nextTick)
    }

    private func step(in view: MembershipView, _ transport: PeerTransport) async {
        let now = ClusterClock.monotonicNow
        let situation = situation(in: view, now: now)
        switch machine.withLock({ $0.step(situation, now: now) }) {
        case nil:
            break
        case .stepBack(let backoff):
            await transport.withholdWeight()
            cluster.logger.warning(
                "This peer is stepping back because other peers find it slow; check for blocked threads, CPU limits and network delays",
                metadata: [LogKey.backoff.rawValue: "\(backoff.duration)"]
            )
        case .copyAhead(let owners):
            replicator.copyAhead(for: placements.placement(of: owners, digest: view.digest))
        case .stopCopying:
            replicator.copyAhead(for: nil)
        case .takeWeight(let reason):
            await transport.takeWeight()
            logTakingWeight(reason)
        }
    }

    private func logTakingWeight(_ reason: OwnershipMachine.Reason) {
        let metadata: Logger.Metadata = [LogKey.reason.rawValue: "\(reason.rawValue)"]
        guard machine.withLock({ $0.hasSteppedBack }) else {
            cluster.logger.debug("Taking over this peer's keys", metadata: metadata)
            return
        }
        cluster.logger.notice("Taking back this peer's keys", metadata: metadata)
    }

    private func situation(in view: MembershipView, now: MonotonicTime) -> OwnershipSituation {
        let caches = caches.all
        let copies = caches.lazy.map { $0.descriptor.options.copies }.max() ?? PlacementUpdater.defaultCopies
        let lease = replicator.lease
        let voters = lease.voters
        var situation = OwnershipSituation(view: view, copies: copies)
        situation.holdsLease = lease.isHeld
        situation.isSick = lease.sicknessReports.withLock { $0.isConfirmed(by: voters, now: now) }
        situation.strictVotersMin = caches.lazy.compactMap { $0.descriptor.quorumSizes?.votersMin }.max() ?? 0
        if machine.withLock({ $0.isCopying }) {
            situation.slotsToCopy = replicator.slotsToCopyAhead
        }
        return situation
    }
}
