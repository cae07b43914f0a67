internal import PeerCacheCore

/// The statistics of one cache in the last minute, summed over all peers. Event counts are converted to rates per second.
struct CacheTotals: Sendable {
    var name: String
    var isStrict: Bool
    var copies: Int
    var near = 0.0
    var own = 0.0
    var peer = 0.0
    var misses = 0.0
    var loads = 0.0
    var loadErrors = 0.0
    var refused = 0.0
    var writes = 0.0
    var readHistogram = [UInt64](repeating: 0, count: DurationBuckets.calls.labels.count)
    var loadHistogram = [UInt64](repeating: 0, count: DurationBuckets.loads.labels.count)
    var entries = 0
    var bytes = 0
    var evictions = 0.0
    /// Whether evictions lose data because the entries cannot be reloaded. It is false if any peer reports false.
    var isIrreplaceable: Bool?
    /// Whether any peer can load values. Peers on earlier versions do not report this and are assumed to have a loader.
    var hasLoader = false
    var failure: PeerStatus.LoadFailure?
    /// The number of seconds spent on reads and on loads, per second of elapsed time.
    var costs: PeerStatus.Cache.Costs?
    /// The audits of the last hour. These are counts, not rates.
    var audit = PeerStatus.Audit(checked: 0, stale: 0, oldestSeconds: 0)

    var readCount: Double { near + own + peer + misses }
    /// Whether the cache is empty and was not used in the last minute.
    var isIdle: Bool { entries == 0 && readCount + writes + loads + evictions == 0 }
    /// The estimated rate of reads that found a cached value. Both `misses` and `loads` can undercount the real misses, so the larger is
    /// used. `misses` omits reads whose value was loaded by another peer. `loads` omits misses in a cache without a loader.
    var hits: Double { summedHits ?? max(0, readCount - max(loads, misses)) }
    /// The sum of each cache's own ``hits``. It is set only if these totals combine several caches.
    var summedHits: Double?

    /// Adds one peer's counts, which cover `window` seconds.
    mutating func add(_ cache: PeerStatus.Cache, window: Double) {
        near += Double(cache.near) / window
        own += Double(cache.own) / window
        peer += Double(cache.peer) / window
        misses += Double(cache.misses) / window
        loads += Double(cache.loads) / window
        loadErrors += Double(cache.loadErrors) / window
        refused += Double(cache.refused) / window
        writes += Double(cache.writes) / window
        for (index, count) in cache.reads.enumerated() where index < readHistogram.count {
            readHistogram[index] &+= count
        }
        for (index, count) in cache.loaders.enumerated() where index < loadHistogram.count {
            loadHistogram[index] &+= count
        }
        entries += cache.entries
        bytes += cache.bytes
        evictions += Double(cache.evictions ?? 0) / window
        hasLoader = hasLoader || cache.hasLoader != false
        if let reported = cache.costs {
            costs = PeerStatus.Cache.Costs(
                readSeconds: (costs?.readSeconds ?? 0) + reported.readSeconds / window,
                loadSeconds: (costs?.loadSeconds ?? 0) + reported.loadSeconds / window,
                isUseless: reported.isUseless.map { $0 && costs?.isUseless != false } ?? costs?.isUseless,
                softMilliseconds: reported.softMilliseconds ?? costs?.softMilliseconds
            )
        }
        if let reported = cache.audit {
            audit.checked = audit.checked + reported.checked
            audit.stale = audit.stale + reported.stale
            audit.oldestSeconds = max(audit.oldestSeconds, reported.oldestSeconds)
        }
        if let reported = cache.isIrreplaceable {
            isIrreplaceable = reported && isIrreplaceable != false
        }
        if let reported = cache.failure {
            let known = failure ?? reported
            failure = PeerStatus.LoadFailure(
                text: known.text,
                seconds: max(known.seconds, reported.seconds),
                staleSeconds: min(known.staleSeconds, reported.staleSeconds)
            )
        }
    }
}
