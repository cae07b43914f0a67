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
        var nanoseconds: Int64
        /// The totals of each cache, in registration order.
        var caches: [CacheSample]
        var loopDelays: [UInt64]
        var cpuSeconds: Double
        var evictions: Int
        var missRatioEstimate: MissRatioEstimate

        init(_ stats: PeerStatistics) {
            nanoseconds = ClusterClock.monotonicNanoseconds
            caches = stats.caches.map(CacheSample.init)
            loopDelays = stats.loopDelays.counts
            cpuSeconds = Double(ClusterClock.processNanoseconds) / 1_000_000_000
            evictions = stats.memory.evictions
            missRatioEstimate = stats.missRatioEstimate
        }

        /// Returns each cache's activity between `earlier` and this sample. If a cache is missing from `earlier`, its totals are used.
        func deltas(since earlier: Sample?) -> [CacheSample] {
            let before = earlier?.caches ?? []
            return caches.enumerated().map { index, totals in totals.since(index < before.count ? before[index] : nil) }
        }
    }

    private struct State {
        var samples: [Sample] = []
        var readTrend: [UInt64] = []
        var loadTrend: [UInt64] = []
        /// When each cache's loads began to fail, by cache index. An entry is removed after ten seconds in which all loads succeed.
        var failingSince: [Int: Int64] = [:]
        /// The time at which each cache's reads became slower than its loads, by cache index. The comparison uses one-minute averages.
        var slowerThanLoaderSince: [Int: Int64] = [:]
        var startedAt: Int64?
        var digest: (value: UInt64, since: Int64)?
        var cachedJSON: (bytes: [UInt8], nanoseconds: Int64)?

        mutating func trackDigest(_ value: UInt64, at now: Int64) {
            if digest?.value != value {
                digest = (value, now)
            }
        }
    }

    private let state = Lock(State())
    private static let samplesMax = 7
    private let configuration: CachePeerConfiguration
    private let hotKeys: HotKeys
    private let redisPorts: RedisPortMonitor

    init(_ configuration: CachePeerConfiguration, hotKeys: HotKeys, redisPorts: RedisPortMonitor) {
        self.configuration = configuration
        self.hotKeys = hotKeys
        self.redisPorts = redisPorts
    }

    /// Returns the last minute's hit ratio, or nil if there were no reads. Includes estimates for half and for twice as much memory.
    func hitRatios(_ stats: PeerStatistics) -> HitRatios? {
        let now = Sample(stats)
        let before = state.withLock { $0.samples.first }
        let deltas = now.deltas(since: before)
        let reads = deltas.reduce(0.0) { $0 + Double($1.readCount) }
        return HitRatios(
            reads: reads,
            hits: reads - deltas.reduce(0.0) { $0 + Double(max($1.loadCount, $1.missCount)) },
            lost: now.missRatioEstimate.lostByHalf - (before?.missRatioEstimate.lostByHalf ?? 0),
            gained: now.missRatioEstimate.gainedByDouble - (before?.missRatioEstimate.gainedByDouble ?? 0)
        )
    }

    func recordSample(_ stats: PeerStatistics) {
        hotKeys.decay()
        let sample = Sample(stats)
        state.withLock { state in
            state.startedAt = state.startedAt ?? sample.nanoseconds
            state.trackDigest(stats.routing.digest, at: sample.nanoseconds)
            if let last = state.samples.last {
                let deltas = sample.deltas(since: last)
                state.readTrend.append(deltas.reduce(0) { $0 + $1.readCount })
                state.loadTrend.append(deltas.reduce(0) { $0 + $1.loadCount })
                state.readTrend = state.readTrend.suffix(PeerStatus.trendMax)
                state.loadTrend = state.loadTrend.suffix(PeerStatus.trendMax)
                for (index, delta) in deltas.enumerated() where delta.loadCount > 0 {
                    state.failingSince[index] = delta.loadErrorCount == 0 ? nil : state.failingSince[index] ?? last.nanoseconds
                }
            }
            if let first = state.samples.first {
                for (index, delta) in sample.deltas(since: first).enumerated() {
                    state.slowerThanLoaderSince[index] =
                        delta.isSlowerThanLoader ? state.slowerThanLoaderSince[index] ?? sample.nanoseconds : nil
                }
            }
            state.samples.append(sample)
            if state.samples.count > Self.samplesMax {
                state.samples.removeFirst()
            }
        }
    }

    /// Returns this peer's status as JSON. The result is cached for one second and shared by all callers.
    func json(_ stats: @autoclosure () -> PeerStatistics) -> [UInt8]? {
        let now = ClusterClock.monotonicNanoseconds
        if let cached = state.withLock({ $0.cachedJSON }), now - cached.nanoseconds < 1_000_000_000 {
            return cached.bytes
        }
        var status = status(stats())
        guard var data = try? JSONEncoder().encode(status) else { return nil }
        if data.count > WireLimits.chunkBytes {  // This can happen if names have the maximum length and JSON escapes every character.
            status.cachesLeftOut = status.cachesLeftOut + status.caches.count
            status.caches = []
            guard let shorter = try? JSONEncoder().encode(status) else { return nil }
            data = shorter
        }
        let bytes = [UInt8](data)
        state.withLock { $0.cachedJSON = (bytes, now) }
        return bytes
    }

    func status(_ stats: PeerStatistics) -> PeerStatus {
        let now = Sample(stats)
        let routing = stats.routing
        func seconds(since start: Int64) -> Int {
            Int((now.nanoseconds - start) / 1_000_000_000)
        }
        let history: State = state.withLock { state in
            state.trackDigest(routing.digest, at: now.nanoseconds)
            return state
        }
        let before = history.samples.first
        let window = max(1, Double(now.nanoseconds - (before?.nanoseconds ?? now.nanoseconds)) / 1_000_000_000)
        let record = routing.view?.member(routing.me)?.record
        let memory = stats.memory
        let slots = stats.slots
        let caches = stats.caches.enumerated().map { index, cache in
            PeerStatus.Cache(
                cache,
                now.caches[index],
                since: before.flatMap { $0.caches.indices.contains(index) ? $0.caches[index] : nil },
                failingSeconds: history.failingSince[index].map { seconds(since: $0) },
                slowerThanLoaderSeconds: history.slowerThanLoaderSince[index].map { seconds(since: $0) }
            )
        }
        let selected =
            caches.count <= PeerStatus.cachesMax
            ? caches : Array(caches.sorted { ($1.readCount, $0.name) < ($0.readCount, $1.name) }.prefix(PeerStatus.cachesMax))
        return PeerStatus(
            id: routing.me.description,
            name: configuration.identity.name,
            zone: configuration.identity.zone,
            address: record?.address.description ?? "",
            seconds: seconds(since: history.startedAt ?? now.nanoseconds),
            reasons: stats.notReadyReasons,
            digest: String(routing.digest, radix: 16),
            digestSeconds: seconds(since: history.digest?.since ?? now.nanoseconds),
            ownedSlots: routing.myIndex.map { routing.placement.ownedSlotCounts[$0] } ?? 0,
            unsettled: slots.unsettled,
            owed: slots.owed,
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
            window: window,
            processor: before.map { (now.cpuSeconds - $0.cpuSeconds) / window },
            loopDelay: zip(now.loopDelays, before?.loopDelays ?? []).map { $0 &- $1 }.quantile(0.99, .delays).map { $0 / 1_000_000 },
            evictions: UInt64(max(0, now.evictions - (before?.evictions ?? now.evictions))),
            caches: selected,
            cachesLeftOut: caches.count - selected.count,
            hotKeys: topKeys(stats, window: window),
            readTrend: history.readTrend,
            loadTrend: history.loadTrend,
            hitsLostByHalf: now.missRatioEstimate.lostByHalf - (before?.missRatioEstimate.lostByHalf ?? now.missRatioEstimate.lostByHalf),
            hitsGainedByDouble: now.missRatioEstimate.gainedByDouble
                - (before?.missRatioEstimate.gainedByDouble ?? now.missRatioEstimate.gainedByDouble),
            unconfirmedRemovals: stats.pendingRemovals,
            settings: PeerStatus.Settings(configuration),
            redisClients: redisPorts.recent
        )
    }

    private func topKeys(_ stats: PeerStatistics, window: Double) -> [PeerStatus.HotKey] {
        // A hot key's count halves every 30 s. At a steady rate, the count therefore equals the number of reads in 43.3 s (30 s / ln 2).
        // Dividing by that period gives reads per second. The period is shorter if the peer has only just started.
        let seconds = min(window, HotKeys.halfLifeSeconds / 0.693_147)
        return hotKeys.top(20).compactMap { key, fraction, reads in
            guard let cache = stats.caches.first(where: { $0.index == key.cache }), !cache.descriptor.keysAreSecret else { return nil }
            return PeerStatus.HotKey(
                cache: cache.name,
                key: Self.describe(key: key.bytes, of: cache.descriptor.types),
                share: fraction,
                readsPerSecond: reads / seconds
            )
        }
    }

    /// Formats a key for display. Uses the cache's key type if it is known, and otherwise guesses the type from the bytes.
    static func describe(key bytes: [UInt8], of types: CacheTypes) -> String {
        let number = bytes.count == 8 ? bytes.reduce(UInt64(0)) { $0 << 8 | UInt64($1) } : nil
        if types.key == "Swift.Int", let number {
            return "\(Int64(bitPattern: number))"
        }
        if types.key == "Swift.UInt64", let number {
            return "\(number)"
        }
        if let text = String(validating: bytes, as: UTF8.self), text.isPrintable {
            let shown = text.unicodeScalars.map { $0.value < 0x20 ? $0.escaped(asASCII: true) : String($0) }.joined()
            return shown.count > 64 ? shown.prefix(63) + "…" : shown
        }
        if let number, number < 1 << 48 {
            return "\(number)"
        }
        let digits = bytes.prefix(32).map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }
        if bytes.count == 16 {
            return [digits[0..<4], digits[4..<6], digits[6..<8], digits[8..<10], digits[10..<16]].map { $0.joined() }.joined(separator: "-")
        }
        return "0x" + digits.joined() + (bytes.count > 32 ? "…" : "")
    }
}

/// A sample of one cache's counters and latency histograms.
private struct CacheSample: Sendable {
    static let counters: [CacheCounter] = [
        .nearHits, .ownHits, .peerHits, .missedUntold, .loads, .loadErrors, .loadsRefused, .sets, .removes,
    ]
    var counts: [UInt64]
    var readHistogram: [UInt64]
    var loadHistogram: [UInt64]
    var evictions: UInt64
    /// The total duration of the reads that missed the near cache, and the total duration of the loader calls.
    var readNanoseconds: UInt64
    var loadNanoseconds: UInt64

    init(_ cache: UntypedCache) {
        counts = Self.counters.map(cache.statistics.counters.value)
        counts[3] = cache.statistics.counters.misses
        evictions = UInt64(max(0, cache.entries.store.evictions(of: cache.index)))
        let gets = cache.statistics.metrics.operations.reading(.get)
        let loads = cache.statistics.metrics.loadDuration.durations.reading(.all)
        readHistogram = gets.counts
        readNanoseconds = gets.nanoseconds
        loadHistogram = loads.counts
        loadNanoseconds = loads.nanoseconds
    }

    func since(_ before: CacheSample?) -> CacheSample {
        guard let before else { return self }
        var delta = self
        for index in counts.indices {
            delta.counts[index] &-= before.counts[index]
        }
        for index in readHistogram.indices {
            delta.readHistogram[index] &-= before.readHistogram[index]
        }
        for index in loadHistogram.indices {
            delta.loadHistogram[index] &-= before.loadHistogram[index]
        }
        delta.evictions &-= before.evictions
        delta.readNanoseconds &-= before.readNanoseconds
        delta.loadNanoseconds &-= before.loadNanoseconds
        return delta
    }

    var readCount: UInt64 { counts[0] + counts[1] + counts[2] + counts[3] }
    var missCount: UInt64 { counts[3] }
    var loadCount: UInt64 { counts[4] }
    var loadErrorCount: UInt64 { counts[5] }

    var isSlowerThanLoader: Bool {
        readCount > 0 && loadCount > 0
            && PeerStatus.Cache.Costs.isUseless(
                read: Double(readNanoseconds) / Double(readCount),
                load: Double(loadNanoseconds) / Double(loadCount)
            )
    }
}

extension PeerStatus.Cache {
    /// - Parameters:
    ///   - totals: The cache's totals since the peer started.
    ///   - failingSeconds: How long loads have been failing, if known.
    ///   - slowerThanLoaderSeconds: How long reads have been slower than loads.
    fileprivate init(
        _ cache: UntypedCache,
        _ totals: CacheSample,
        since before: CacheSample?,
        failingSeconds: Int?,
        slowerThanLoaderSeconds: Int?
    ) {
        let delta = totals.since(before)
        let counts = delta.counts
        let usage = cache.entries.store.usage(of: cache.index)
        let options = cache.descriptor.options
        self.init(
            name: cache.name,
            isStrict: options.quorumSizes != nil,
            copies: options.copies,
            near: counts[0],
            own: counts[1],
            peer: counts[2],
            misses: counts[3],
            loads: counts[4],
            loadErrors: counts[5],
            refused: counts[6],
            writes: counts[7] + counts[8],
            reads: delta.readHistogram,
            loaders: delta.loadHistogram,
            entries: usage.entries,
            bytes: usage.bytes,
            evictions: delta.evictions,
            isIrreplaceable: cache.descriptor.loader == nil && totals.loadCount == 0
                && (cache.descriptor.keysAreSecret || options.ackedBy > 1),
            keysAreSecret: cache.descriptor.keysAreSecret,
            failure: delta.loadErrorCount == 0
                ? nil : cache.statistics.metrics.loadError.withLock { $0 }.map { .init($0, cache, seconds: failingSeconds ?? 0) },
            costs: .init(
                readSeconds: Double(delta.readNanoseconds) / 1e9,
                loadSeconds: Double(delta.loadNanoseconds) / 1e9,
                isUseless: delta.readCount == 0 ? nil : (slowerThanLoaderSeconds ?? 0) >= 600,
                softMilliseconds: options.staleFor > .zero && cache.descriptor.loader != nil
                    ? options.softTimeout.map { Double($0.nanosecondsSaturating) / 1e6 } : nil
            ),
            hasLoader: cache.descriptor.loader != nil || totals.loadCount > 0
        )
        audit = cache.auditor.map { $0.summary(now: cache.cluster.milliseconds) }.map {
            PeerStatus.Audit(checked: $0.checked, stale: $0.stale, oldestSeconds: Int(clamping: $0.oldestMilliseconds / 1000))
        }
    }
}

extension PeerStatus.LoadFailure {
    fileprivate init(_ error: any Error, _ cache: UntypedCache, seconds: Int) {
        let options = cache.descriptor.options
        let text =
            switch error {
            case is CancellationError:
                "cancelled after loadTimeout (\(options.loadTimeout)), or because no caller was still waiting"
            // Show only the error's type, because its description could contain a secret key.
            case _ where cache.descriptor.keysAreSecret:
                "\(type(of: error))"
            default:
                "\(error)"
            }
        self.init(
            text: String(text.prefix(Self.textMax)),
            seconds: seconds,
            staleSeconds: max(0, Int(clamping: options.staleFor.components.seconds) - seconds)
        )
    }
}

extension PeerStatus.Region {
    fileprivate init(_ status: RegionLink.Status) {
        self.init(name: status.name, isReached: status.isReachable, behindMilliseconds: status.lag, keysWaiting: status.waiting)
    }
}

extension PeerStatus.Settings {
    fileprivate init(_ configuration: CachePeerConfiguration) {
        if case .sharedSecret(let secret, _) = configuration.security?.kind {
            self.init(hasShortSecret: secret.utf8.count < 22)
        } else {
            self.init(hasShortSecret: nil)
        }
    }
}
