internal import PeerCacheEngine
internal import CoreMetrics
internal import PeerCacheAdmin

/// What the peer measures beside its counters. What is published of it, and under which names, is in ``Metric/all``.
final class PeerMetrics: Sendable {
    let labels: MetricLabels
    private let factory: (any MetricsFactory)?
    /// Nil: nobody wants to hear of metrics but through the page.
    let reporter: MetricsReporter?
    /// How long the event loops let what is new wait.
    let loops = LoopProbe()
    let recent: RecentFigures
    let redisPorts = RedisPortMonitor()
    /// Titles of advice that was logged.
    let advised = Lock<Set<String>>([])
    let collector: ClusterCollector
    let server = Lock<AdminServer?>(nil)

    init(_ configuration: CachePeerConfiguration, cluster: Cluster, hotKeys: HotKeys) {
        recent = RecentFigures(configuration, hotKeys: hotKeys, redisPorts: redisPorts)
        collector = ClusterCollector(configuration, cluster: cluster, redisPorts: redisPorts)
        let factory = configuration.metricsFactory ?? MetricsSystem.factory, region = configuration.identity.region
        self.factory = factory is NOOPMetricsHandler ? nil : factory
        reporter = self.factory.map(MetricsReporter.init)
        labels = MetricLabels([("cluster", configuration.cluster)] + (region.isEmpty ? [] : [("region", region)]))
    }

    /// Every ten seconds.
    func note(_ figures: PeerFigures) {
        recent.note(figures)
        redisPorts.sample()

    }

    func cache(_ name: String) -> CacheMetrics {
        let labels = labels.adding("cache", name)
        reporter?.announce(labels)
        return CacheMetrics(
            labels: labels,
            loadTimer: factory.map { Timer(label: Metric.prefix + Metric.loadDuration, dimensions: labels.pairs, factory: $0) })
    }
}

/// The cases of ``PeerEvent`` that are counted.
enum EventName: Int, CaseIterable, Sendable {
    case joined, suspected, refuted, updated, leaving, left, dead, placementChanged, returned, addressUnreachable, addressConflict, isolated
    case foreignPeer, clockSkew, duplicateIdentity

    /// Nil: a summary for slow readers, not something that happened.
    init?(_ event: PeerEvent) {
        switch event {
        case .joined: self = .joined
        case .suspected: self = .suspected
        case .refuted: self = .refuted
        case .updated: self = .updated
        case .leaving: self = .leaving
        case .left: self = .left
        case .dead: self = .dead
        case .placementChanged: self = .placementChanged
        case .returned: self = .returned
        case .addressUnreachable: self = .addressUnreachable
        case .addressConflict: self = .addressConflict
        case .isolated: self = .isolated
        case .foreignPeer: self = .foreignPeer
        case .clockSkew: self = .clockSkew
        case .duplicateIdentity: self = .duplicateIdentity
        case .snapshot: return nil
        }
    }
}
