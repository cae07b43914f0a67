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
    let conditions = Lock(ConditionTracker())
    let recent: RecentStatistics
    let redisPorts = RedisPortMonitor()
    /// Admits each piece of advice once, by its title.
    let adviceLog = LogThrottle<String>()
    let collector: ClusterCollector
    private let metricsByCache = Lock<[String: CacheMetrics]>([:])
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

    /// Returns the metrics of a cache's base name, and creates them if it is new.
    func cacheMetrics(_ name: String) -> CacheMetrics {
        let baseName = CacheName.base(of: name)
        let labels = labels.adding("cache", baseName)
        reporter?.register(labels)
        return metricsByCache.withLock { metricsByCache in
            if let known = metricsByCache[baseName] {
                return known
            }
            let loadTimer = factory.map { Timer(label: Metric.prefix + Metric.loadDuration, dimensions: labels.pairs, factory: $0) }
            let metrics = CacheMetrics(labels: labels, loadTimer: loadTimer)
            metricsByCache[baseName] = metrics
            return metrics
        }
    }
}
