internal import PeerCacheAdmin
internal import PeerCacheEngine
internal import PeerCacheRegions
internal import PeerCacheTier
internal import PeerCacheQuorum

/// A snapshot of a peer's state, from which the metrics and the admin page read all their values.
struct PeerStatistics: Sendable {
    let labels: MetricLabels
    let routing: Routing
    let unreadyReasons: UnreadyReasons
    /// One version of each cache. Its statistics include those of the others.
    let caches: [UntypedCache]
    let memory: StoreStatistics
    let missRatioEstimate: MissRatioEstimate
    let slots: (unsettled: Int, pendingHandoffs: Int, dirty: Int)
    let nonVotingSlots: Int
    let nearEntries: Int
    let loadersRunning: Int
    let journalEntries: Int
    let pendingRemovals: Int
    let tier: (isUp: Bool, pendingCount: Int)?
    let regions: [RegionLink.Status]
    let everywhereValues: [EverywhereValue]
    let transportCounts: TransportCounts
    let connections: [PeerConnection]
    let plainConnections: Int
    let healthScore: Int
    let conditions: [Condition]
    let hasSteppedBack: Bool
    let counters: StripedCounters<PeerCounter>
    let events: StripedCounters<EventName>
    let callDurations: StripedHistograms<CallKind>
    let loopDelays: HistogramReading
    let pluginMetrics: [PluginMetric]
    var hitRatios: HitRatios?
    /// The process's resource usage. It is set only for the metrics page.
    var process: ProcessStatistics?
}

extension CachePeer {
    var statistics: PeerStatistics {
        let memory = engine.store.memory
        let transport = transport
        var stats = PeerStatistics(
            labels: metrics.labels,
            routing: cluster.routing,
            unreadyReasons: unreadyReasons,
            caches: engine.caches.onePerName,
            memory: memory,
            missRatioEstimate: engine.store.missRatioEstimate(memory),
            slots: engine.replicator.counts,
            nonVotingSlots: voters.nonVotingSlotCount,
            nearEntries: engine.coherence.near.usage.entries,
            loadersRunning: engine.loaders.count,
            journalEntries: engine.writes.journal.count,
            pendingRemovals: engine.pendingRemovals.pendingCount,
            tier: tier.map { ($0.isUp, $0.pendingCount) },
            regions: regions?.links.map(\.status) ?? [],
            everywhereValues: everywhereValues.all,
            transportCounts: transport.counts,
            connections: cluster.directory.all(),
            plainConnections: cluster.directory.plainCount,
            healthScore: transport.healthScore,
            conditions: metrics.conditions.withLock { $0.active },
            hasSteppedBack: hasSteppedBack,
            counters: cluster.counters,
            events: eventBroadcast.counts,
            callDurations: cluster.callDurations,
            loopDelays: metrics.loopProbe.delays.reading(.all),
            pluginMetrics: engine.plugins.all.flatMap { ($0 as? any MetricSource)?.metrics ?? [] }
        )
        stats.hitRatios = metrics.recent.hitRatios(stats)
        return stats
    }

    /// A joining peer withholds its weight too, but only a peer that has stepped back is ready without it.
    private var hasSteppedBack: Bool {
        let routing = cluster.routing
        guard routing.view?.member(routing.me)?.record.withholdsWeight == true else { return false }
        return engine.ownership.unreadyReason(in: routing) == nil
    }
}
