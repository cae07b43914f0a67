internal import PeerCacheEngine
internal import CoreMetrics
internal import PeerCacheAdmin

/// Owns a peer's monitoring components, such as its samplers and admin server. ``Metric/all`` defines which metrics are published.
final class PeerMetrics: Sendable {
    let labels: MetricLabels
    private let factory: (any MetricsFactory)?
    /// The swift-metrics reporter, or nil if no metrics backend is configured.
    let reporter: MetricsReporter?
    let loopProbe = LoopProbe()
    let recent: RecentStatistics
    let redisPorts = RedisPortMonitor()
    /// The titles of the advice that has already been logged.
    let loggedAdvice = Lock<Set<String>>([])
    let collector: ClusterCollector
    let adminServer = Lock<AdminServer?>(nil)

    init(_ configuration: CachePeerConfiguration, cluster: Cluster, hotKeys: HotKeys) {
        recent = RecentStatistics(configuration, hotKeys: hotKeys, redisPorts: redisPorts)
        collector = ClusterCollector(configuration, cluster: cluster, redisPorts: redisPorts)
        let factory = configuration.metricsFactory ?? MetricsSystem.factory
        let region = configuration.identity.region
        self.factory = factory is NOOPMetricsHandler ? nil : factory
        reporter = self.factory.map(MetricsReporter.init)

        var pairs = [("cluster", configuration.cluster)]
        if !region.isEmpty {
            pairs.append(("region", region))
        }
        labels = MetricLabels(pairs)
    }

    func recordSample(_ stats: PeerStatistics) {
        recent.recordSample(stats)
        redisPorts.sample()
    }

    func makeCacheMetrics(_ name: String) -> CacheMetrics {
        let labels = labels.adding("cache", name)
        reporter?.register(labels)
        return CacheMetrics(
            labels: labels,
            loadTimer: factory.map { Timer(label: Metric.prefix + Metric.loadDuration, dimensions: labels.pairs, factory: $0) }
        )
    }
}

/// The cases of ``PeerEvent`` that are counted.
enum EventName: Int, CaseIterable, Sendable {
    case joined
    case suspected
    case refuted
    case updated
    case leaving
    case left
    case dead
    case placementChanged
    case returned
    case addressUnreachable
    case addressConflict
    case isolated
    case foreignPeer
    case clockSkew
    case duplicateIdentity

    /// Returns nil for `.snapshot`, because it only summarizes the events that a slow subscriber has missed.
    init?(_ event: PeerEvent) {
        switch event {
        case .joined:
            self = .joined
        case .suspected:
            self = .suspected
        case .refuted:
            self = .refuted
        case .updated:
            self = .updated
        case .leaving:
            self = .leaving
        case .left:
            self = .left
        case .dead:
            self = .dead
        case .placementChanged:
            self = .placementChanged
        case .returned:
            self = .returned
        case .addressUnreachable:
            self = .addressUnreachable
        case .addressConflict:
            self = .addressConflict
        case .isolated:
            self = .isolated
        case .foreignPeer:
            self = .foreignPeer
        case .clockSkew:
            self = .clockSkew
        case .duplicateIdentity:
            self = .duplicateIdentity
        case .snapshot:
            return nil
        }
    }
}
