/// Loads the keys that this peer owns, for local and remote readers.
///
/// All readers of a key share one load through a ``SingleFlight``, and the load runs in the cache's ``MissResolver``. The loader also
/// refreshes values, and decides when a reader gets a stale value instead of waiting.
package final class KeyLoader: Sendable {
    private let cluster: Cluster
    let cache: CacheDescriptor
    private let replicator: Replicator
    private let dependencyNode: DependencyGraph.Node
    package let loads: SingleFlight
    private let entries: CacheEntries
    private let statistics: CacheStatistics
    let inputs: InputTracker
    private let fences: InvalidationFences
    private let resolver: any MissResolver
    private let provisionalLoads: ProvisionalLoads

    init(services: PeerServices, local: LocalLayer, loads: SingleFlight, resolver: any MissResolver, provisionalLoads: ProvisionalLoads) {
        cluster = local.cluster
        cache = local.descriptor
        replicator = services.replicator
        dependencyNode = local.dependencyNode
        self.loads = loads
        entries = local.entries
        statistics = local.statistics
        inputs = local.inputs
        fences = local.fences
        self.resolver = resolver
        self.provisionalLoads = provisionalLoads
    }

    /// Starts or joins the load of a key that this peer owns, and waits for its result.
    package func joinLoad(_ key: HashedKey, intent: ReadIntent) async -> LoadResult {
        await loads.wait { joinLoad(key, intent: intent, waiter: $0) }
    }

    /// Starts or joins a load without suspending. `waiter` may get a cached result if the loader fails, is slow or is not needed.
    /// - Parameter intent: Its undecodable stamp is ignored. Use ``joinReplacement(of:_:intent:waiter:)`` to replace such a value.
    /// - Returns: An ID that the caller can use to stop waiting.
    package func joinLoad(_ key: HashedKey, intent: ReadIntent, waiter: @escaping SingleFlight.Waiter) -> WaiterID {
        statistics.sampleForAudit(key.hash)
        entries.dropAbsence(of: key, below: intent.known)
        // A reader's stamp can stem from the removal of another key's tag. That is no reason to repeat work that must not be repeated.
        let known = cache.options.allowsSecondLoads || cache.isStrict ? intent.known : .zero
        var miss = fences.missCheckingTags { tagFence in self.miss(key, known: max(known, tagFence)) }
        miss.runner = intent.runner
        guard cache.keepsOldResults(for: miss.runner) else {
            return loads.join(miss, waiter: waiter)
        }

        var softTimeout: Duration?
        if let fallback = cachedFallback(key, known: known) {
            // A cached absence or a fresh value needs no load. The code below handles an expired value.
            guard fallback.isUnstoredValue else {
                if case .absent = fallback {
                    statistics.counters.add(.nilHits)
                }
                waiter(fallback)
                return .noWaiter
            }
            // Keep the load running even after all of its readers have returned with the stale value.
            miss.continuesWithoutWaiters = true
            let progress = loads.progress(of: miss.key, latestKnownStamp: miss.latestKnownStamp, on: miss.runner.site)
            let isSuperseded = dependencyNode.hasInputs && dependencyNode.supersededKeys.contains(key)
            // The holder's loader could not reuse a superseded value, and its reader would return that value after the soft timeout.
            miss.withholdsOldValue = isSuperseded && miss.runner.kind == .loader
            miss.startsAsRefresh = progress == .none && !isSuperseded && revalidatesHere(miss)
            // A reader that is about to get the lease must stay to receive it.
            let getsLease = progress == .none && !miss.startsAsRefresh
            switch isSuperseded || getsLease ? .wait(nil) : ExpiredRead(progress, softTimeout: cache.options.softTimeout) {
            case .serveStale:
                if progress == .none {
                    loads.refresh(miss)
                }
                statistics.counters.add(.expiredHits)
                waiter(fallback)
                return .noWaiter
            case .wait(let time):
                softTimeout = time
            }
        }

        // Look up the stale value only when it is needed, so that a value that was removed in the meantime is not served.
        let id = loads.join(miss) { result in
            if result.hasFailed, let stale = self.fallBackToCachedResult(key, known: known) {
                waiter(stale)
            } else {
                waiter(result)
            }
        }
        if let softTimeout {
            loads.setSoftTimeout(id, to: softTimeout) { self.fallBackToCachedResult(key, known: known) }
        }
        return id
    }

    /// Whether this peer's loader replaces an expired value. With a soft timeout, that is a refresh, for which readers wait only briefly.
    /// If this peer's loads go badly, the reader loads instead, because it would otherwise never get a fresh value.
    private func revalidatesHere(_ miss: SingleFlight.Miss) -> Bool {
        guard miss.runner != .ownLoader else { return true }
        guard miss.runner.kind == .loader, cache.hasLoader, cache.options.softTimeout != nil, !loads.isTroubled else { return false }
        return loads.progress(of: miss.key, latestKnownStamp: miss.latestKnownStamp) == .none
    }

    /// Returns the cached result for a reader whose load has failed or is too slow.
    private func fallBackToCachedResult(_ key: HashedKey, known: Stamp) -> LoadResult? {
        // A build that hangs never reports its result, and later readers must not keep waiting for such builds.
        dependencyNode.supersededKeys.remove(key)
        guard let fallback = cachedFallback(key, known: known) else { return nil }
        if fallback.isUnstoredValue {
            statistics.counters.add(.expiredHits)
        }
        return fallback
    }

    /// Describes the load that resolves a miss at the owner.
    /// - Parameters:
    ///   - known: The latest stamp that the caller knows for the key.
    ///   - replaced: Stored values up to this stamp are reloaded. Zero accepts any stored value.
    private func miss(_ key: HashedKey, known: Stamp, replacing replaced: Stamp = .zero) -> SingleFlight.Miss {
        let latestStamp = max(known, entries.knownStamp(key))
        let placement = cluster.routing.digest
        let loadKey = loadKey(key, under: placement)
        let depth = LoadContext.currentDepth
        let leaseStamp = cluster.makeStamp(above: latestStamp)
        return SingleFlight.Miss(key: loadKey, lease: leaseStamp, latestKnownStamp: latestStamp) { stamp in
            let lease = LoadToken(stamp: stamp, placement: placement, replaced: replaced, depth: depth + 1)
            let result = await self.resolver.findOrLoad(key, lease: lease)
            if self.cache.staleWindow > .zero, self.dependencyNode.hasInputs {
                self.dependencyNode.supersededKeys.update(key, after: result)
            }
            return result
        }
    }

    private func loadKey(_ key: HashedKey, under placement: UInt64) -> LoadKey {
        LoadKey(bytes: key.bytes, scope: .placement(placement), hash: key.hash)
    }

    /// Returns the state of the load that a caller who knows `stamp` would join under the current placement.
    private func progress(of key: HashedKey, above stamp: Stamp) -> LoadCoalescer.Progress {
        loads.progress(of: loadKey(key, under: cluster.routing.digest), latestKnownStamp: stamp)
    }

    /// Returns a cached result to serve instead of a load's result. An expired value must not be near-cached.
    private func cachedFallback(_ key: HashedKey, known: Stamp) -> LoadResult? {
        let fallback = resolver.cachedFallback(key, known: known)
        guard case .value(var found) = fallback else { return fallback }
        found.isCacheable = found.ttl != .zero
        return .value(found)
    }

    package func isRefreshDue(_ hash: UInt64, _ info: EntryInfo) -> Bool {
        isRefreshDue(hash, info.stamp) { entries.timeLeft(info) }
    }

    package func isDue(_ hash: UInt64, _ found: FoundValue) -> Bool {
        isRefreshDue(hash, found.stamp) { found.ttl }
    }

    private func isRefreshDue(_ hash: UInt64, _ stamp: Stamp, timeLeft: () -> TimeToLive?) -> Bool {
        guard let refreshPoint = cache.refreshPoint else { return false }
        let remaining = timeLeft()
        guard refreshPoint.isReached(hash: hash, stamp: stamp, timeLeft: remaining, now: cluster.time) else { return false }
        return !isProvisional(hash, stamp, timeLeft: remaining)
    }

    /// Returns whether the value is left to expire, because a refresh would read the same lagging database.
    private func isProvisional(_ hash: UInt64, _ stamp: Stamp, timeLeft: TimeToLive?) -> Bool {
        guard let timeLeft else { return false }
        return provisionalLoads.expiresWithLag(hash, stamp: stamp, at: cluster.time + timeLeft)
    }

    func refreshIfDue(_ key: HashedKey, _ found: FoundValue) {
        if isDue(key.hash, found) {
            refresh(key, above: found.stamp)
        }
    }

    /// Starts a background reload of a key that this peer owns. The key is not reloaded if its stored entry is newer than `stamp`.
    package func refresh(_ key: HashedKey, above stamp: Stamp) {
        guard progress(of: key, above: stamp) == .none else { return }
        loads.refresh(miss(key, known: stamp, replacing: stamp))
    }

    /// Like ``refresh(_:above:)``, but calls `waiter` when the reload has ended. If the stored entry does not have this stamp, or cannot be
    /// reloaded now, `waiter` is called immediately.
    /// - Parameter intent: Decides only who loads the key. `stamp` takes the place of its stamps.
    /// - Returns: An ID that the caller can use to stop waiting.
    func joinReload(_ key: HashedKey, replacing stamp: Stamp, intent: ReadIntent, waiter: @escaping SingleFlight.Waiter) -> WaiterID {
        guard intent.canLoad(in: cache), mayReload(key, replacing: stamp) else {
            waiter(.notServing)
            return .noWaiter
        }
        var reload = miss(key, known: stamp, replacing: stamp)
        reload.runner = intent.runner
        reload.continuesWithoutWaiters = !intent.callerCanLoad
        return loads.join(reload, waiter: waiter)
    }

    private func mayReload(_ key: HashedKey, replacing stamp: Stamp) -> Bool {
        guard cluster.routing.isOwned(key.hash) else { return false }
        guard let info = key.withView(entries.storedInfo), info.stamp == stamp else { return false }
        let timeLeft = entries.timeLeft(info)
        guard !isProvisional(key.hash, stamp, timeLeft: timeLeft) else { return false }
        guard progress(of: key, above: stamp) != .paused else { return false }
        // A value that may have been written with `set` is replaced only when an ordinary read would replace it too.
        return timeLeft == .zero || isRefreshDue(key.hash, info) || dependencyNode.loadedEntries.contains(key, stamp: stamp)
    }

    /// Returns the stored value of a key that this peer owns, without counting a hit.
    func valueEvenIfExpired(_ key: HashedKey) -> FoundValue? {
        mayLoadAsOwner(key) ? entries.storedValue(key, orExpired: true) : nil
    }

    /// Returns the cached value, possibly stale, to serve to a caller whose loader failed.
    func staleValue(_ key: HashedKey, known: Stamp) -> FoundValue? {
        guard case .value(let found) = resolver.cachedFallback(key, known: known) else { return nil }
        statistics.recordStaleRead(found)
        return found
    }

    /// Starts or joins the load that replaces the value with this stamp. If the key has a newer value, `waiter` receives that instead.
    /// - Parameter intent: Decides only who loads the key. `stamp` takes the place of its stamps.
    /// - Returns: An ID that the caller can use to stop waiting.
    func joinReplacement(
        of stamp: Stamp,
        _ key: HashedKey,
        intent: ReadIntent,
        waiter: @escaping SingleFlight.Waiter
    ) -> WaiterID {
        guard mayLoadAsOwner(key) else {
            waiter(.notServing)
            return .noWaiter
        }
        var replacement = fences.missCheckingTags { tagFence in self.miss(key, known: max(stamp, tagFence), replacing: stamp) }
        replacement.runner = intent.runner
        return loads.join(replacement, waiter: waiter)
    }

    /// Whether this peer owns the key. In a primary-backup cache, it must also be serving the key's slot.
    private func mayLoadAsOwner(_ key: HashedKey) -> Bool {
        guard cluster.routing.isOwned(key.hash) else { return false }
        return cache.isStrict || replicator.isServing(key.hash)
    }
}
