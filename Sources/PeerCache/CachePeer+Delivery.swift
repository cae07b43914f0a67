internal import PeerCacheEngine
internal import PeerCacheTier

/// The part of a graceful shutdown that delivers unacknowledged invalidations. Their calls have returned, so only this peer can retry them.
extension CachePeer {
    /// The least time for each step that follows the handoff, even if that has used up `handOverTimeout`.
    private static let drainTimeMin = TimeSpan.seconds(1)
    private static let replicationWaitMax = TimeSpan.seconds(1)

    /// The number of invalidated keys, tags and caches whose old values may still be cached.
    var undeliveredInvalidationCount: Int {
        let pendingCount = hasUndeliveredInvalidations ? engine.pendingRemovals.pendingCount : 0
        return pendingCount + (tier?.strandedInvalidationCount ?? 0)
    }

    /// Whether this member has invalidated values without having discovered another member, although discovery is configured.
    var hasInvalidatedAlone: Bool {
        if case .none = configuration.discovery.kind {
            return false
        }
        guard !cluster.isObserver, !configuration.isInDevelopmentMode, let view = cluster.routing.view else { return false }
        return engine.links.hasInvalidatedAnyCache && view.members.allSatisfy { $0.record.id == cluster.me }
    }

    private var hasUndeliveredInvalidations: Bool { !engine.pendingRemovals.isIdle && !isDevelopmentClusterAbsent }

    /// Whether this observer has no server in development mode, as when a developer runs a migration first. Nothing is cached then.
    /// In production, a stopped cluster is indistinguishable from an unreachable one.
    private var isDevelopmentClusterAbsent: Bool {
        guard cluster.isObserver, configuration.isInDevelopmentMode, configuration.tier == nil else { return false }
        guard let view = cluster.routing.view else { return false }
        return view.members.allSatisfy { $0.status == .left }
    }

    /// Delays the leave for as long as this peer has invalidations to deliver, but cannot begin a handoff. A leaving peer neither joins a
    /// cluster nor owns keys, so it could not deliver them afterwards.
    func deliverInvalidationsBeforeLeaving(until deadline: MonotonicTime) async {
        if !engine.pendingRemovals.isIdle, isDevelopmentClusterAbsent {
            // A cancelled call has queued its invalidation without waiting for the search.
            try? await cluster.lifecycle.waitUntilStarted()
        }
        await engine.removalRetrier.retry(until: deadline) {
            hasUndeliveredInvalidations && (cluster.isObserver || !canBeginHandoff)
        }
        if cluster.isObserver {
            await waitForReplication(until: deadline)
        }
    }

    /// If an owner crashes before it has replicated an invalidation, only the journal can repeat it. The wait is short, because an owner
    /// of 0.7.0 reports no progress if it had nothing to send to a replica.
    private func waitForReplication(until deadline: MonotonicTime) async {
        guard cluster.routing.placement.members.count > 1 else { return }
        let waitEnd = min(deadline, ClusterClock.monotonicNow + Self.replicationWaitMax)
        await engine.removalRetrier.retry(until: waitEnd) { engine.writes.journal.count > 0 }
    }

    private var canBeginHandoff: Bool {
        guard cluster.lifecycle.hasJoined, let view = cluster.routing.view else { return false }
        return view.potentialOwners.contains { $0.id != cluster.me }
    }

    /// Delivers the invalidations that are left after the handoff, and then lets the plug-ins finish their work.
    /// - Parameter mayHaveRecipient: Returns false once all other members have begun to leave too.
    func deliverInvalidationsAfterHandoff(until deadline: MonotonicTime, mayHaveRecipient: () -> Bool) async {
        let earliestEnd = ClusterClock.monotonicNow + Self.drainTimeMin
        await engine.removalRetrier.retry(until: max(deadline, earliestEnd)) {
            hasUndeliveredInvalidations && (ClusterClock.monotonicNow < earliestEnd || mayHaveRecipient())
        }
        for plugin in engine.plugins.all {
            await plugin.drain(until: max(deadline, ClusterClock.monotonicNow + Self.drainTimeMin))
        }

        let undeliveredCount = undeliveredInvalidationCount
        if undeliveredCount > 0 {
            cluster.logger.warning(
                "Stopping with unacknowledged invalidations; stale values may be served until their TTL expires",
                metadata: [LogKey.waiting.rawValue: "\(undeliveredCount)"]
            )
        }
    }
}
