internal import PeerCacheEngine
internal import PeerCacheAdmin
internal import PeerCacheRegions

#if canImport(FoundationEssentials)
internal import FoundationEssentials
#else
internal import Foundation
#endif

/// Samples the peer's counters every ten seconds, so that the admin page can show the activity of the last minute.
final class RecentStatistics: Sendable {
    private struct Sample: Sendable {
        var takenAt: MonotonicTime
        /// The totals of each cache, in registration order.
        var caches: [CacheSample]
        var loopDelays: [UInt64]
        var cpuTime: TimeSpan
        var evictions: Int
        var missRatioEstimate: MissRatioEstimate
        var pluginMetrics: [PluginMetric]

        init(_ stats: PeerStatistics) {
            takenAt = ClusterClock.monotonicNow
            caches = stats.caches.map(CacheSample.init)
            loopDelays = stats.loopDelays.counts
            cpuTime = ClusterClock.processTime
            evictions = stats.memory.evictions
            missRatioEstimate = stats.missRatioEstimate
            pluginMetrics = stats.pluginMetrics
        }

        /// Returns each cache's activity between `earlier` and this sample. If a cache is missing from `earlier`, its totals are used.
        func deltas(since earlier: Sample?) -> [CacheSample] {
            let before = earlier?.cachesByName ?? [:]
            return caches.map { $0.since(before[$0.name]) }
        }

        var cachesByName: [String: CacheSample] {
            Dictionary(uniqueKeysWithValues: caches.map { ($0.name, $0) })
        }
    }

    private struct State {
        var samples: [Sample] = []
        var readTrend: [UInt64] = []
        var loadTrend: [UInt64] = []
        /// When each cache's loads began to fail, by name. An entry is removed after ten seconds in which all loads succeed.
        var failingSince: [String: MonotonicTime] = [:]
        /// The time at which each cache's reads became slower than its loads, by name. The comparison uses one-minute averages.
        var slowerThanLoaderSince: [String: MonotonicTime] = [:]
        var startedAt: MonotonicTime?
        /// The current placement digest, and when it was first seen.
        var digest: (value: UInt64, since: MonotonicTime)?
        var cachedJSON: (bytes: [UInt8], createdAt: MonotonicTime)?

        /// Extends the trends, and notes whose loads are failing, from the activity between two consecutive samples.
        mutating func trackActivity(from last: Sample, to sample: Sample) {
            let deltas = sample.deltas(since: last)
            let applicationDeltas = deltas.filter { !$0.isLibraryCache }
            readTrend.append(applicationDeltas.reduce(0) { $0 + $1.readCount })
            loadTrend.append(deltas.reduce(0) { $0 + $1.loads })
            readTrend = readTrend.suffix(PeerStatus.trendMax)
            loadTrend = loadTrend.suffix(PeerStatus.trendMax)

            for delta in deltas where delta.loads > 0 {
                if delta.loadErrors == 0 {
                    failingSince[delta.name] = nil
                } else if failingSince[delta.name] == nil {
                    failingSince[delta.name] = last.takenAt
                }
            }
        }

        mutating func trackSlowCaches(from first: Sample, to sample: Sample) {
            for delta in sample.deltas(since: first) {
                if !delta.isSlowerThanLoader {
                    slowerThanLoaderSince[delta.name] = nil
                } else if slowerThanLoaderSince[delta.name] == nil {
                    slowerThanLoaderSince[delta.name] = sample.takenAt
                }
            }
        }

        mutating func trackDigest(_ value: UInt64, at now: MonotonicTime) {
            if digest?.value != value {
                digest = (value, now)
            }
        }
    }

    private let state = Lock(State())
    /// Seven samples span a minute.
    private static let samplesMax = 7
    private static let jsonLifetime = TimeSpan.seconds(1)
    private static let hotKeysMax = 20
    /// One sample counts as 64 reads, even if the key was read only once. A key needs at least three such samples to be listed.
    private static let hotKeyReadsMin = 160.0
    private static let naturalLogOfTwo = 0.693_147
    private let configuration: CachePeerConfiguration
    private let hotKeys: HotKeys
    private let redisPorts: RedisPortMonitor
    let feedRules = FeedRuleTexts()

    init(_ configuration: CachePeerConfiguration, hotKeys: HotKeys, redisPorts: RedisPortMonitor) {
        self.configuration = configuration
        self.hotKeys = hotKeys
        self.redisPorts = redisPorts
    }

    /// Returns the last minute's hit ratio, or nil if there were no reads. Includes estimates for half and for twice as much memory.
    func hitRatios(_ stats: PeerStatistics) -> HitRatios? {
        let now = Sample(stats)
        let before = state.withLock { $0.samples.first }
        let deltas = now.deltas(since: before).filter { !$0.isLibraryCache }
        let reads = deltas.reduce(0.0) { $0 + Double($1.readCount) }
        let misses = deltas.reduce(0.0) { $0 + Double(max($1.loads, $1.misses)) }
        return HitRatios(
            reads: reads,
            hits: reads - misses,
            lost: now.missRatioEstimate.lostByHalf - (before?.missRatioEstimate.lostByHalf ?? 0),
            gained: now.missRatioEstimate.gainedByDouble - (before?.missRatioEstimate.gainedByDouble ?? 0)
        )
    }

    func recordSample(_ stats: PeerStatistics) {
        hotKeys.decay()
        let sample = Sample(stats)
        state.withLock { state in
            state.startedAt = state.startedAt ?? sample.takenAt
            state.trackDigest(stats.routing.digest, at: sample.takenAt)
            if let last = state.samples.last {
                state.trackActivity(from: last, to: sample)
            }
            if let first = state.samples.first {
                state.trackSlowCaches(from: first, to: sample)
            }
            state.samples.append(sample)
            if state.samples.count > Self.samplesMax {
                state.samples.removeFirst()
            }
        }
    }

    /// Returns this peer's status as JSON. The result is cached for one second and shared by all callers.
    func json(_ stats: @autoclosure () -> PeerStatistics) -> [UInt8]? {
        let now = ClusterClock.monotonicNow
        if let cached = state.withLock({ $0.cachedJSON }), now - cached.createdAt < Self.jsonLifetime {
            return cached.bytes
        }
        guard let data = try? Self.encodeForFrame(status(stats())) else { return nil }
        let bytes = [UInt8](data)
        state.withLock { $0.cachedJSON = (bytes, now) }
        return bytes
    }

    /// Encodes as much of a status as fits in a frame. It can be too large if names are long and JSON escapes every character.
    private static func encodeForFrame(_ status: PeerStatus) throws -> Data {
        var status = status
        var data = try JSONEncoder().encode(status)
        if data.count > WireLimits.chunkBytes {
            for index in status.caches.indices {
                status.caches[index].profile = nil
            }
            data = try JSONEncoder().encode(status)
        }
        if data.count > WireLimits.chunkBytes {
            status.features = nil
            data = try JSONEncoder().encode(status)
        }
        if data.count > WireLimits.chunkBytes {
            status.cachesLeftOut += status.caches.count
            status.caches = []
            data = try JSONEncoder().encode(status)
        }
        return data
    }

    func status(_ stats: PeerStatistics) -> PeerStatus {
        let now = Sample(stats)
        let routing = stats.routing
        func time(since start: MonotonicTime) -> TimeSpan {
            now.takenAt - start
        }
        let history: State = state.withLock { state in
            state.trackDigest(routing.digest, at: now.takenAt)
            return state
        }
        let before = history.samples.first
        // Without an earlier sample, all differences are zero.
        let baseline = before ?? now
        let window = max(TimeSpan.seconds(1), now.takenAt - baseline.takenAt)
        let loopDelays = zip(now.loopDelays, before?.loopDelays ?? []).map { $0 &- $1 }
        let record = routing.view?.member(routing.me)?.record
        let memory = stats.memory
        let slots = stats.slots
        let earlierTotals = before?.cachesByName ?? [:]
        let caches = zip(stats.caches, now.caches).map { cache, totals in
            PeerStatus.Cache(
                cache,
                totals,
                since: earlierTotals[cache.baseName],
                failingFor: history.failingSince[cache.baseName].map { time(since: $0) },
                slowerThanLoaderFor: history.slowerThanLoaderSince[cache.baseName].map { time(since: $0) },
                feedRules: feedRules.texts(forCache: cache.baseName)
            )
        }
        let selected = Self.mostRead(caches)
        return PeerStatus(
            id: routing.me.description,
            name: configuration.identity.name,
            zone: configuration.identity.zone,
            address: record?.address.description ?? "",
            seconds: time(since: history.startedAt ?? now.takenAt) / .seconds(1),
            reasons: stats.unreadyReasons.all,
            digest: String(routing.digest, radix: 16),
            digestSeconds: time(since: history.digest?.since ?? now.takenAt) / .seconds(1),
            ownedSlots: routing.myIndex.map { routing.placement.ownedSlotCounts[$0] } ?? 0,
            unsettled: slots.unsettled,
            owed: slots.pendingHandoffs,
            dirty: slots.dirty,
            silent: stats.nonVotingSlots,
            storeBytes: memory.usedBytes,
            storeLimit: memory.limit,
            entries: memory.entries,
            nearEntries: stats.nearEntries,
            connections: stats.connections.count,
            plainConnections: stats.plainConnections,
            loadersRunning: stats.loadersRunning,
            regions: stats.regions.map(PeerStatus.Region.init),
            residentBytes: ProcessStatistics.currentResidentBytes,
            window: window.seconds,
            processor: before.map { (now.cpuTime - $0.cpuTime).seconds / window.seconds },
            loopDelay: loopDelays.quantile(0.99, .delays)?.milliseconds,
            evictions: UInt64(max(0, now.evictions - baseline.evictions)),
            caches: selected,
            cachesLeftOut: caches.count - selected.count,
            hotKeys: topKeys(stats, window: window),
            readTrend: history.readTrend,
            loadTrend: history.loadTrend,
            hitsLostByHalf: now.missRatioEstimate.lostByHalf - baseline.missRatioEstimate.lostByHalf,
            hitsGainedByDouble: now.missRatioEstimate.gainedByDouble - baseline.missRatioEstimate.gainedByDouble,
            unconfirmedRemovals: stats.pendingRemovals,
            settings: PeerStatus.Settings(configuration),
            redisClients: redisPorts.recent,
            joinRejections: stats.unreadyReasons.joinRejections,
            conditions: Array(stats.conditions.prefix(Condition.countMax)),
            hasSteppedBack: stats.hasSteppedBack,
            features: FeatureReport(stats, since: before?.pluginMetrics ?? [])
        )
    }

    /// Returns all caches if a status has room for them, and otherwise those with the most reads.
    private static func mostRead(_ caches: [PeerStatus.Cache]) -> [PeerStatus.Cache] {
        guard caches.count > PeerStatus.cachesMax else { return caches }
        let sorted = caches.sorted { first, second in
            if first.readCount != second.readCount {
                return first.readCount > second.readCount
            }
            return first.name < second.name
        }
        return Array(sorted.prefix(PeerStatus.cachesMax))
    }

    private func topKeys(_ stats: PeerStatistics, window: TimeSpan) -> [PeerStatus.HotKey] {
        // A hot key's count halves every 30 s. At a steady rate, the count therefore equals the number of reads in 43.3 s (30 s / ln 2).
        // Dividing by that period gives reads per second. The period is shorter if the peer has only just started.
        let seconds = min(window.seconds, HotKeys.halfLife.seconds / Self.naturalLogOfTwo)
        return hotKeys.top(Self.hotKeysMax).compactMap { key, fraction, reads in
            guard reads >= Self.hotKeyReadsMin else { return nil }
            guard let cache = stats.caches.first(where: { $0.index == key.cache }), !cache.descriptor.keysAreSecret else { return nil }
            return PeerStatus.HotKey(
                cache: cache.baseName,
                key: Self.describe(key: key.bytes, of: cache.descriptor.types),
                share: fraction,
                readsPerSecond: reads / seconds
            )
        }
    }
}
