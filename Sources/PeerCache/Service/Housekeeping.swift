internal import Logging
internal import PeerCacheCore
internal import PeerCacheMembership
internal import PeerCacheNearCache
internal import PeerCacheProtocol
internal import PeerCacheStore
internal import PeerCacheTransport

/// What a peer does ten times a second: it drops what has expired, ends loads that are too late, and once a second reports metrics.
struct Housekeeping {
    let core: LocalPeer
    private var refused: [UInt64] = []
    private var refusedWarnedAt = -refusedWarnedEvery
    private static let refusedWarnedEvery: Int64 = 60_000_000_000

    init(core: LocalPeer) { self.core = core }

    /// After so many rounds, 10 s, a peer that has found no other logs a warning.
    private static let aloneRounds = 100

    /// Until cancelled.
    mutating func run(_ transport: PeerTransport) async {
        var rounds = 0, suspended = core.clock.suspendedNanoseconds
        while !Task.isCancelled {
            _ = core.clock.noteSuspension()
            if core.clock.suspendedNanoseconds != suspended {
                let before = exchange(&suspended, with: core.clock.suspendedNanoseconds), duration = suspended - before
                core.near.suspect(Slot.all)  // their time stood still
                core.lease.update(core) { $0.discardRenewals(suspendedFor: duration, now: $1) }
            }
            core.dropWhatIsOver()
            core.coherence.tick()
            core.copies.tick(core)
            core.sendRecentReads()
            core.journal.tick(core)
            core.cacheLinks.activateLinks(core)
            core.pendingRemovals.tick(core)
            core.tagForwarder.tick(core)
            core.tier?.tick(core)
            core.regions?.tick(core)
            core.tickEverywhere()
            for cache in core.cachesInUse { cache.tick() }
            if rounds % 10 == 0 { report(transport) }
            if rounds % 100 == 0 { core.metrics.note(core) }
            if rounds % LocalPeer.adviceRounds == LocalPeer.adviceRounds - 1 { core.logAdvice(transport) }
            if rounds == Self.aloneRounds { core.warnIfAlone() }
            rounds += 1
            try? await ClusterClock.sleep(for: ClusterClock.untilNextTick)
        }
        report(transport)
    }

    /// Once a minute at most.
    private mutating func warnOfRefused(_ cache: UntypedCache, _ count: UInt64) {
        let now = ClusterClock.monotonicNanoseconds
        guard now >= refusedWarnedAt + Self.refusedWarnedEvery else { return }
        refusedWarnedAt = now
        core.logger.warning(
            "loads were refused with .overloaded: too many loaders run, or too many callers wait for one; see `limits.loadsMax`",
            metadata: [
                LogKey.cache.rawValue: "\(cache.name)", LogKey.loadsRefused.rawValue: "\(count)",
                LogKey.loadersRunning.rawValue: "\(core.loaders.count)",
            ])
    }

    /// Once a second.
    private mutating func report(_ transport: PeerTransport) {
        core.metrics.loops.probe(core.configuration.eventLoopGroup)
        core.metrics.reporter?.report(MetricSource(core, transport))
        for (index, cache) in core.caches.enumerated() {
            if index >= refused.count { refused.append(0) }
            let count = cache.counters.value(.loadsRefused)
            if count > refused[index] { warnOfRefused(cache, count - refused[index]) }
            refused[index] = count
        }
    }
}

extension LocalPeer {
    func dropWhatIsOver() {
        let now = clock.tick()
        _ = store.expire(now: now, entriesMax: 100_000)
        _ = store.sweep(now: now, bytesMax: 32 << 20)
        store.sweepRemovedTags(workMax: 500_000)
        _ = near.sweep(nowMilliseconds: ClusterClock.monotonicMilliseconds, entriesMax: 20_000)
    }

    /// A peer with a mistyped address forms a cluster of its own, is ready and answers. Only this warning shows the mistake.
    func warnIfAlone() {
        let places: String
        switch configuration.discovery.kind {
        case .none: return
        case .peers(let addresses): places = addresses.isEmpty ? "an empty list" : addresses.joined(separator: ", ")
        case .dns(let name, let port): places = "\(name), port \(port)"
        case .services(let name): places = name
        case .custom: places = "a source of the application's own"
        }
        guard (table.routing.view?.members.count ?? 1) == (isObserver ? 0 : 1) else { return }
        logger.warning(
            "no other peer was found: this one is alone. If there should be others, compare `discovery`, `cluster` and `security` with theirs",
            metadata: [LogKey.address.rawValue: "\(places)"])
    }
}
