/// Evaluates the hits that a cache's ``NearSampler`` has collected.
final class NearHitChecker: Sendable {
    private let cluster: Cluster
    private let cache: CacheDescriptor
    private let entries: CacheEntries
    private let statistics: CacheStatistics
    private let nearCache: NearEntries

    init(cluster: Cluster, cache: CacheDescriptor, entries: CacheEntries, statistics: CacheStatistics, nearCache: NearEntries) {
        self.cluster = cluster
        self.cache = cache
        self.entries = entries
        self.statistics = statistics
        self.nearCache = nearCache
    }

    /// Counts the sampled keys, and asks their owners whether the checked hits were stale. Called every 100 ms.
    func compareSamples() {
        guard let collected = nearCache.sampler.take(totalHits: statistics.counters.value(.nearHits)) else { return }
        for key in collected.keys {
            statistics.hotKeys.add(HotKeys.Key(cache: cache.index, bytes: key), weight: collected.weight)
        }

        let samples = collected.checks
        if samples.isEmpty {
            return
        }
        cluster.applicationTasks.start {
            for sample in samples {
                guard let latestClock = await self.ownerClock(sample.key) else { continue }
                let wasOverwrittenBeforeHit = latestClock > sample.clock && latestClock <= sample.hitClock
                // Increment `nearStale` first. Otherwise, a metrics snapshot in between would count a stale sample as fresh.
                if wasOverwrittenBeforeHit {
                    self.statistics.counters.add(.nearStale)
                }
                self.statistics.counters.add(.nearSamples)
            }
        }
    }

    /// Returns the clock reading in the stamp of the owner's entry. Returns `nil` if the owner has no entry or does not respond.
    private func ownerClock(_ key: [UInt8]) async -> ClockReading? {
        let key = self.cache.key(key)
        guard let owner = cluster.routing.owner(key.hash) else { return nil }
        if owner == cluster.me {
            return key.withView(entries.storedInfo)?.stamp.clock
        }
        switch await cluster.call(owner, cache.message(.inspect, key: key.bytes), timeout: cluster.defaultTimeout) {
        case .inspected(.stored(let stamp, _)), .inspected(.absent(let stamp, _, _)), .inspected(.missing(_, _, let stamp, _)):
            return stamp > .zero ? stamp.clock : nil
        default:
            return nil
        }
    }
}
