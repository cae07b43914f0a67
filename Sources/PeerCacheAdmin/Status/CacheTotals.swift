internal import PeerCacheCore

/// The statistics of one cache in the last minute, summed over all peers. Event counts are converted to rates per second.
struct CacheTotals: Sendable {
    var name: String
    var isStrict: Bool
    var copies: Int
    /// `near`, `own` and `peer` are the reads that were served by the near cache, the local store and another peer, respectively.
    var near = 0.0
    var own = 0.0
    var peer = 0.0
    var misses = 0.0
    /// The misses that were answered with a cached nil.
    var nilHits = 0.0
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
    /// Whether any peer can load values.
    var hasLoader = false
    var failure: PeerStatus.LoadFailure?
    /// The number of seconds spent on reads and on loads, per second of elapsed time.
    var costs: PeerStatus.Cache.Costs?
    /// The audits of the last hour. These are counts, not rates.
    var audit = PeerStatus.Audit(checked: 0, stale: 0, oldestSeconds: 0)
    var isAudited = false
    var missRates: [MissCause: Double] = [:]
    /// The number of reads in the last minute. This is a count, not a rate.
    var recentReadCount: UInt64 = 0

    var readCount: Double { near + own + peer + misses }
    /// Whether the cache is empty and was not used in the last minute.
    var isIdle: Bool { entries == 0 && readCount + writes + loads + evictions == 0 }
    /// The estimated rate of reads that found a cached value or nil. Both `misses` and `loads` can undercount the real misses, so the
    /// larger is used. `misses` omits reads whose value was loaded by another peer. `loads` omits misses without a loader.
    var hits: Double {
        if let summedHits {
            return summedHits
        }
        return max(0, readCount - max(loads, misses - nilHits))
    }
    /// The sum of each cache's own ``hits``. It is set only if these totals combine several caches.
    var summedHits: Double?

    /// Adds one peer's counts, which cover `window` seconds.
    mutating func add(_ cache: PeerStatus.Cache, window: Double) {
        near += Double(cache.near) / window
        own += Double(cache.own) / window
        peer += Double(cache.peer) / window
        misses += Double(cache.misses) / window
        nilHits += Double(cache.nilHits) / window
        loads += Double(cache.loads) / window
        loadErrors += Double(cache.loadErrors) / window
        refused += Double(cache.refused) / window
        writes += Double(cache.writes) / window
        evictions += Double(cache.evictions) / window
        Self.add(cache.reads, to: &readHistogram)
        Self.add(cache.loaders, to: &loadHistogram)
        entries += cache.entries
        bytes += cache.bytes
        recentReadCount &+= cache.readCount
        for cause in MissCause.allCases {
            missRates[cause, default: 0] += Double(cache.missCauses[cause.rawValue] ?? 0) / window
        }

        if cache.hasLoader {
            hasLoader = true
        }
        if isIrreplaceable != false {
            isIrreplaceable = cache.isIrreplaceable
        }
        if let reported = cache.costs {
            add(reported, window: window)
        }
        if let reported = cache.audit {
            add(reported)
        }
        if let reported = cache.failure {
            add(reported)
        }
    }

    /// Adds the totals of another cache. The costs, the audits and the load failure are left out, because they describe a single cache.
    mutating func add(_ other: CacheTotals) {
        summedHits = (summedHits ?? 0) + other.hits
        near += other.near
        own += other.own
        peer += other.peer
        misses += other.misses
        loads += other.loads
        loadErrors += other.loadErrors
        refused += other.refused
        writes += other.writes
        evictions += other.evictions
        Self.add(other.readHistogram, to: &readHistogram)
        Self.add(other.loadHistogram, to: &loadHistogram)
        entries += other.entries
        bytes += other.bytes
        hasLoader = hasLoader || other.hasLoader
    }

    private mutating func add(_ reported: PeerStatus.Cache.Costs, window: Double) {
        var sum = costs ?? PeerStatus.Cache.Costs(readSeconds: 0, loadSeconds: 0)
        sum.readSeconds += reported.readSeconds / window
        sum.loadSeconds += reported.loadSeconds / window
        // The cache counts as useless only if no peer finds it useful.
        if let isUseless = reported.isUseless, sum.isUseless != false {
            sum.isUseless = isUseless
        }
        if let softMilliseconds = reported.softMilliseconds {
            sum.softMilliseconds = softMilliseconds
        }
        costs = sum
    }

    private mutating func add(_ reported: PeerStatus.Audit) {
        isAudited = true
        audit.checked += reported.checked
        audit.stale += reported.stale
        audit.oldestSeconds = max(audit.oldestSeconds, reported.oldestSeconds)
    }

    /// Keeps the first peer's error message, the longest series of failures and the shortest remaining stale window.
    private mutating func add(_ reported: PeerStatus.LoadFailure) {
        var combined = failure ?? reported
        combined.seconds = max(combined.seconds, reported.seconds)
        combined.staleSeconds = min(combined.staleSeconds, reported.staleSeconds)
        failure = combined
    }

    /// Adds the counts of one histogram to another. Buckets that this version does not know are ignored.
    private static func add(_ counts: [UInt64], to histogram: inout [UInt64]) {
        for (index, count) in counts.enumerated() where index < histogram.count {
            histogram[index] &+= count
        }
    }
}

// MARK: Formatting

extension CacheTotals {
    var hitRatioText: String { NumberFormat.percent(hits, of: readCount) }
    var loadErrorRatioText: String { NumberFormat.percent(loadErrors, of: loads) }

    func readTimeText(quantile: Double) -> String {
        NumberFormat.duration(readHistogram.quantile(quantile, .calls))
    }

    func loadTimeText(quantile: Double) -> String {
        NumberFormat.duration(loadHistogram.quantile(quantile, .loads))
    }
}
