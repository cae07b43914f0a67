internal import PeerCacheAdmin
internal import PeerCacheEngine

extension FeatureReport {
    /// - Parameter earlier: The plug-ins' metrics of about a minute ago.
    init(_ stats: PeerStatistics, since earlier: [PluginMetric]) {
        var metrics: [String: [String: UInt64]] = [:]
        for metric in stats.pluginMetrics {
            let before = earlier.first { $0.name == metric.name }
            metrics[metric.name] = metric.values(since: before)
        }
        let dependencies = stats.caches.flatMap { cache in
            cache.declaredInputs.map { Dependency(cache: cache.baseName, input: CacheName.base(of: $0)) }
        }
        var everywhere: [String: EverywhereState] = [:]
        for value in stats.everywhereValues {
            let ageSeconds: Int? = value.age.map { $0 / .seconds(1) }
            everywhere[value.name] = EverywhereState(ageSeconds: ageSeconds)
        }
        self.init(metrics: metrics, dependencies: dependencies, everywhere: everywhere)
    }
}

extension PluginMetric {
    /// Returns the increase of a counter or the current value of a gauge, for each label.
    fileprivate func values(since before: PluginMetric?) -> [String: UInt64] {
        var values: [String: UInt64] = [:]
        for sample in samples {
            values[sample.label] = sample.value
        }
        guard isCounter, let before else { return values }
        for sample in before.samples {
            values[sample.label] = values[sample.label].map { $0 - min($0, sample.value) }
        }
        return values
    }
}

extension UntypedCache {
    /// The cache's `dependsOn`. For a hosted cache, it is the list that another peer has announced.
    fileprivate var declaredInputs: [String] {
        descriptor.types.isHosted ? derivedValues.dependencies.announcedInputs(of: name) : descriptor.options.inputNames
    }
}
