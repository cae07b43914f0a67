internal import PeerCacheAdmin
internal import PeerCacheEngine

/// A sample of one cache's counters and latency histograms. ``RecentStatistics`` subtracts two samples to get the activity between them.
struct CacheSample: Sendable {
    let name: String
    let isLibraryCache: Bool
    var nearHits: UInt64
    var ownHits: UInt64
    var peerHits: UInt64
    var misses: UInt64
    var nilHits: UInt64
    var loads: UInt64
    var loadErrors: UInt64
    var loadsRefused: UInt64
    var sets: UInt64
    var removes: UInt64
    var evictions: UInt64
    var missCauses: [MissCause: UInt64] = [:]
    var readHistogram: [UInt64]
    var loadHistogram: [UInt64]
    /// The total duration of the reads that missed the near cache.
    var readTime: TotalTime
    /// The total duration of the loader calls.
    var loadTime: TotalTime

    init(_ cache: UntypedCache) {
        name = cache.baseName
        isLibraryCache = LibraryCaches.contains(cache.name)
        let counters = cache.statistics.counters
        nearHits = counters.value(.nearHits)
        ownHits = counters.value(.ownHits)
        peerHits = counters.value(.peerHits)
        loads = counters.value(.loads)
        loadErrors = counters.value(.loadErrors)
        loadsRefused = counters.value(.loadsRefused)
        sets = counters.value(.sets)
        removes = counters.value(.removes)
        misses = counters.misses
        nilHits = counters.value(.nilHits)
        evictions = cache.statistics.evictions
        for cause in MissCause.allCases {
            missCauses[cause] = cause.counters.reduce(0) { $0 &+ counters.value($1) }
        }

        let readDurations = cache.statistics.metrics.operations.reading(.get)
        readHistogram = readDurations.counts
        readTime = readDurations.sum

        let loadDurations = cache.statistics.metrics.loadDuration.durations.reading(.all)
        loadHistogram = loadDurations.counts
        loadTime = loadDurations.sum
    }

    /// Returns the activity since an earlier sample, or the totals if there is none.
    func since(_ before: CacheSample?) -> CacheSample {
        guard let before else { return self }
        var delta = self
        delta.nearHits &-= before.nearHits
        delta.ownHits &-= before.ownHits
        delta.peerHits &-= before.peerHits
        delta.misses &-= before.misses
        delta.nilHits &-= before.nilHits
        delta.loads &-= before.loads
        delta.loadErrors &-= before.loadErrors
        delta.loadsRefused &-= before.loadsRefused
        delta.sets &-= before.sets
        delta.removes &-= before.removes
        delta.evictions &-= before.evictions
        delta.missCauses.merge(before.missCauses) { $0 &- $1 }
        delta.readHistogram = zip(readHistogram, before.readHistogram).map { $0 &- $1 }
        delta.loadHistogram = zip(loadHistogram, before.loadHistogram).map { $0 &- $1 }
        delta.readTime = readTime.since(before.readTime)
        delta.loadTime = loadTime.since(before.loadTime)
        return delta
    }

    var readCount: UInt64 { nearHits + ownHits + peerHits + misses }

    var isSlowerThanLoader: Bool {
        guard readCount > 0, loads > 0 else { return false }
        let meanRead = MeasuredTime(nanoseconds: Double(readTime.nanoseconds) / Double(readCount))
        let meanLoad = MeasuredTime(nanoseconds: Double(loadTime.nanoseconds) / Double(loads))
        return PeerStatus.Cache.Costs.isUseless(read: meanRead, load: meanLoad)
    }
}

extension MissCause {
    fileprivate var counters: [CacheCounter] {
        switch self {
        case .uncachedNil:
            [.uncachedNils]
        case .tooManyTags:
            [.uncachedForTags]
        case .tooLarge:
            [.uncachedForSize]
        case .notStored:
            [.uncachedByRequest]
        case .newKey:
            [.missedNeverHeld]
        case .expired:
            [.missedExpired]
        case .evicted:
            [.missedEvicted]
        case .invalidated:
            [.missedRemoved, .missedTagged]
        case .undecodable:
            [.missedUndecodable]
        case .ownerLost:
            [.missedLost]
        }
    }
}
