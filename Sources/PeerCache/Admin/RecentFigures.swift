internal import PeerCacheAdmin
internal import PeerCacheCore
internal import PeerCacheMembership
internal import PeerCacheNearCache
internal import PeerCacheProtocol
internal import PeerCacheStore
internal import PeerCacheTransport
internal import Synchronization

#if canImport(FoundationEssentials)
internal import FoundationEssentials
#else
internal import Foundation
#endif

/// What the peer counted at the last few moments, ten seconds apart, so that a page can tell of the last minute.
final class RecentFigures: Sendable {
    private struct Moment: Sendable {
        var nanoseconds: Int64
        /// In the order of their registration.
        var caches: [CacheTotals] = []
        var delays = [UInt64](repeating: 0, count: DurationBuckets.delays.labels.count)
        var processorSeconds = 0.0
        var evictions = 0
        var outlook = MemoryOutlook()

        init(_ core: LocalPeer) {
            let memory = core.store.memory
            nanoseconds = ClusterClock.monotonicNanoseconds
            caches = core.caches.map(CacheTotals.init)
            delays = core.metrics.loops.delays.reading(.all).counts
            processorSeconds = Double(ClusterClock.processNanoseconds) / 1_000_000_000
            evictions = memory.evictions
            outlook = core.store.outlook(memory)
        }
    }

    private struct State {
        /// Oldest first.
        var moments: [Moment] = []
        var readTrend: [UInt64] = []
        var loadTrend: [UInt64] = []
        /// By the place of their cache: since when loads have failed, without ten seconds in which all succeeded.
        var failing: [Int: Int64] = [:]
        /// The same of caches whose reads took longer than their loads, in each minute.
        var useless: [Int: Int64] = [:]
        var began: Int64?
        var digest: (value: UInt64, since: Int64)?
        var told: (bytes: [UInt8], nanoseconds: Int64)?
    }
    private let state = Lock(State())
    private static let momentsMax = 7
    /// What half, the present and double the memory answer of the last minute's reads. Nil: there were none.
    func hitRatios(_ core: LocalPeer) -> HitRatios? {
        let now = Moment(core), before = state.withLock { $0.moments.first }
        let gained = now.caches.enumerated().map { index, cache in
            cache.since(before.flatMap { $0.caches.indices.contains(index) ? $0.caches[index] : nil })
        }
        let reads = gained.reduce(0.0) { $0 + Double($1.readCount) }
        return HitRatios(
            reads: reads, hits: reads - gained.reduce(0.0) { $0 + Double(max($1.loadCount, $1.missCount)) },
            lost: now.outlook.lostByHalf - (before?.outlook.lostByHalf ?? 0),
            gained: now.outlook.gainedByDouble - (before?.outlook.gainedByDouble ?? 0))
    }

    /// Every ten seconds.
    func note(_ core: LocalPeer) {
        let moment = Moment(core)
        state.withLock { state in
            state.began = state.began ?? moment.nanoseconds
            Self.follow(core.table.routing.digest, moment.nanoseconds, &state)
            if let last = state.moments.last {
                let gained = moment.caches.enumerated().map { $1.since(last.caches.indices.contains($0) ? last.caches[$0] : nil) }
                state.readTrend.append(gained.reduce(0) { $0 + $1.readCount })
                state.loadTrend.append(gained.reduce(0) { $0 + $1.loadCount })
                state.readTrend = state.readTrend.suffix(PeerStatus.trendMax)
                state.loadTrend = state.loadTrend.suffix(PeerStatus.trendMax)
                for (index, gained) in gained.enumerated() where gained.loadCount > 0 {
                    state.failing[index] = gained.loadErrorCount == 0 ? nil : state.failing[index] ?? last.nanoseconds
                }
            }
            if let first = state.moments.first {
                for (index, totals) in moment.caches.enumerated() {
                    let gained = totals.since(first.caches.indices.contains(index) ? first.caches[index] : nil)
                    state.useless[index] = gained.isUseless ? state.useless[index] ?? moment.nanoseconds : nil
                }
            }
            state.moments.append(moment)
            if state.moments.count > Self.momentsMax { state.moments.removeFirst() }
        }
    }

    private static func follow(_ digest: UInt64, _ now: Int64, _ state: inout State) {
        if state.digest?.value != digest { state.digest = (digest, now) }
    }

    /// As JSON; made once a second at most, whoever asks.
    func json(_ core: LocalPeer, _ transport: PeerTransport) -> [UInt8]? {
        let now = ClusterClock.monotonicNanoseconds
        if let told = state.withLock({ $0.told }), now - told.nanoseconds < 1_000_000_000 { return told.bytes }
        var status = status(core, transport)
        guard var data = try? JSONEncoder().encode(status) else { return nil }
        if data.count > WireLimits.chunkBytes {  // names of the greatest length, all of characters that JSON escapes
            (status.cachesLeftOut, status.caches) = (status.cachesLeftOut + status.caches.count, [])
            guard let shorter = try? JSONEncoder().encode(status) else { return nil }
            data = shorter
        }
        let bytes = [UInt8](data)
        state.withLock { $0.told = (bytes, now) }
        return bytes
    }

    func status(_ core: LocalPeer, _ transport: PeerTransport) -> PeerStatus {
        let now = Moment(core), routing = core.table.routing
        let (before, began, digestSince, failing, useless, readTrend, loadTrend) = state.withLock { state in
            Self.follow(routing.digest, now.nanoseconds, &state)
            return (
                state.moments.first, state.began ?? now.nanoseconds, state.digest?.since ?? now.nanoseconds, state.failing, state.useless,
                state.readTrend, state.loadTrend
            )
        }
        let window = max(1, Double(now.nanoseconds - (before?.nanoseconds ?? now.nanoseconds)) / 1_000_000_000)
        let record = routing.view?.member(core.me)?.record
        let memory = core.store.memory, slots = core.replicator.counts
        let caches = core.caches.enumerated().map { index, cache in
            let totals = index < now.caches.count ? now.caches[index] : CacheTotals(cache)
            return PeerStatus.Cache(
                cache, totals, since: before.flatMap { $0.caches.indices.contains(index) ? $0.caches[index] : nil },
                failingSeconds: failing[index].map { Int((now.nanoseconds - $0) / 1_000_000_000) },
                uselessSeconds: useless[index].map { Int((now.nanoseconds - $0) / 1_000_000_000) })
        }
        let chosen =
            caches.count <= PeerStatus.cachesMax
            ? caches : Array(caches.sorted { ($1.readCount, $0.name) < ($0.readCount, $1.name) }.prefix(PeerStatus.cachesMax))
        return PeerStatus(
            id: core.me.description, name: core.configuration.identity.name, zone: core.configuration.identity.zone,
            address: record?.address.description ?? "", seconds: Int((now.nanoseconds - began) / 1_000_000_000),
            reasons: PeerReadiness(core, transport).reasons, digest: String(routing.digest, radix: 16),
            digestSeconds: Int((now.nanoseconds - digestSince) / 1_000_000_000),
            ownedSlots: routing.myIndex.map { routing.placement.slotCounts(rank: 0)[$0] } ?? 0,
            unsettled: slots.unsettled, owed: slots.owed, dirty: slots.dirty, silent: core.voters.silentCount,
            storeBytes: memory.counted, storeLimit: memory.limit, entries: memory.entries, nearEntries: core.near.usage.entries,
            connections: core.directory.all().count, plainConnections: core.directory.plainCount, loadersRunning: core.loaders.count,
            regions: (core.regions?.links ?? []).map { PeerStatus.Region($0, at: core.milliseconds) },
            residentBytes: ProcessFigures.resident,
            window: window,
            processor: before.map { (now.processorSeconds - $0.processorSeconds) / window },
            loopDelay: zip(now.delays, before?.delays ?? []).map { $0 &- $1 }.quantile(0.99, .delays).map { $0 / 1_000_000 },
            evictions: UInt64(max(0, now.evictions - (before?.evictions ?? now.evictions))),
            caches: chosen, cachesLeftOut: caches.count - chosen.count, hotKeys: hotKeys(core, window: window), readTrend: readTrend,
            loadTrend: loadTrend,
            hitsLostByHalf: now.outlook.lostByHalf - (before?.outlook.lostByHalf ?? now.outlook.lostByHalf),
            hitsGainedByDouble: now.outlook.gainedByDouble - (before?.outlook.gainedByDouble ?? now.outlook.gainedByDouble),
            unconfirmedRemovals: core.pendingRemovals.waiting, settings: PeerStatus.Settings(core.configuration),
            redisClients: core.metrics.redisPorts.recent)
    }

    private func hotKeys(_ core: LocalPeer, window: Double) -> [PeerStatus.HotKey] {
        let caches = core.cachesByIndex
        // At a steady rate, a count with a half-life of 30 s equals the reads of 30 s / ln 2 = 43.3 s. A peer that started more recently
        // has counted for a shorter time.
        let seconds = min(window, HotKeys.halfLifeSeconds / 0.693_147)
        return core.metrics.hotKeys.top(20).compactMap { key, share, reads in
            guard let cache = caches[key.cache], !cache.keysAreSecret else { return nil }
            return PeerStatus.HotKey(
                cache: cache.name, key: cache.describe(key: key.bytes), share: share, readsPerSecond: reads / seconds)
        }
    }
}

/// What one cache counted.
private struct CacheTotals: Sendable {
    static let counters: [CacheCounter] = [
        .nearHits, .ownHits, .peerHits, .missedUntold, .loads, .loadErrors, .loadsRefused, .sets, .removes,
    ]
    var counts = [UInt64](repeating: 0, count: Self.counters.count)
    var reads = [UInt64](repeating: 0, count: DurationBuckets.calls.labels.count)
    var loaders = [UInt64](repeating: 0, count: DurationBuckets.loads.labels.count)
    var evictions: UInt64
    /// Of reads past near copies, and of loader calls.
    var readNanoseconds: UInt64
    var loadNanoseconds: UInt64

    init(_ cache: UntypedCache) {
        counts = Self.counters.map(cache.counters.value)
        counts[3] = cache.counters.misses
        evictions = UInt64(max(0, cache.peer.store.evictions(of: cache.index)))
        let gets = cache.metrics.operations.reading(.get), loads = cache.metrics.loadDuration.durations.reading(.all)
        (reads, readNanoseconds) = (gets.counts, gets.nanoseconds)
        (loaders, loadNanoseconds) = (loads.counts, loads.nanoseconds)
    }

    func since(_ before: CacheTotals?) -> CacheTotals {
        guard let before else { return self }
        var gained = self
        for index in counts.indices { gained.counts[index] &-= before.counts[index] }
        for index in reads.indices { gained.reads[index] &-= before.reads[index] }
        for index in loaders.indices { gained.loaders[index] &-= before.loaders[index] }
        gained.evictions &-= before.evictions
        gained.readNanoseconds &-= before.readNanoseconds
        gained.loadNanoseconds &-= before.loadNanoseconds
        return gained
    }
    /// By who answered them.
    var readCount: UInt64 { counts[0] + counts[1] + counts[2] + counts[3] }
    var missCount: UInt64 { counts[3] }
    var loadCount: UInt64 { counts[4] }
    var loadErrorCount: UInt64 { counts[5] }
    /// A read took longer than a load.
    var isUseless: Bool {
        readCount > 0 && loadCount > 0
            && PeerStatus.Cache.Costs.isUseless(
                read: Double(readNanoseconds) / Double(readCount), load: Double(loadNanoseconds) / Double(loadCount))
    }
}

extension PeerStatus.Cache {
    /// - Parameters:
    ///   - totals: since the start.
    ///   - failingSeconds: for how long loads have failed, as far as known.
    ///   - uselessSeconds: for how long reads have taken longer than loads.
    fileprivate init(_ cache: UntypedCache, _ totals: CacheTotals, since before: CacheTotals?, failingSeconds: Int?, uselessSeconds: Int?) {
        let gained = totals.since(before), counts = gained.counts, usage = cache.peer.store.usage(of: cache.index)
        let options = cache.options
        self.init(
            name: cache.name, isStrict: cache.options.scheme != nil, copies: cache.options.copies, near: counts[0], own: counts[1],
            peer: counts[2],
            misses: counts[3], loads: counts[4], loadErrors: counts[5], refused: counts[6], writes: counts[7] + counts[8],
            reads: gained.reads, loaders: gained.loaders, entries: usage.entries, bytes: usage.bytes, evictions: gained.evictions,
            isIrreplaceable: cache.loader == nil && totals.loadCount == 0 && (cache.keysAreSecret || options.ackedBy > 1),
            keysAreSecret: cache.keysAreSecret,
            failure: gained.loadErrorCount == 0
                ? nil : cache.metrics.loadError.withLock { $0 }.map { .init($0, cache, seconds: failingSeconds ?? 0) },
            costs: .init(
                readSeconds: Double(gained.readNanoseconds) / 1e9, loadSeconds: Double(gained.loadNanoseconds) / 1e9,
                isUseless: gained.readCount == 0 ? nil : (uselessSeconds ?? 0) >= 600,
                softMilliseconds: options.staleFor > .zero && cache.loader != nil
                    ? options.softTimeout.map { Double($0.nanosecondsSaturating) / 1e6 } : nil),
            hasLoader: cache.loader != nil || totals.loadCount > 0)
    }
}

extension PeerStatus.LoadFailure {
    fileprivate init(_ error: any Error, _ cache: UntypedCache, seconds: Int) {
        let options = cache.options
        let text =
            switch error {
            case is CancellationError: "cancelled after loadTimeout (\(options.loadTimeout)), or as nobody waited any more"
            // The text may have a key in it.
            case _ where cache.keysAreSecret: "\(type(of: error))"
            default: "\(error)"
            }
        self.init(
            text: String(text.prefix(Self.textMax)), seconds: seconds,
            staleSeconds: max(0, Int(clamping: options.staleFor.components.seconds) - seconds))
    }
}

extension PeerStatus.Region {
    fileprivate init(_ link: RegionLink, at now: Int64) {
        let status = link.status(at: now)
        self.init(name: link.name, isReached: status.isReached, behindMilliseconds: status.behind, keysWaiting: status.waiting)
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
