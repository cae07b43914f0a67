/// Gets a value from the data source, by granting a lease to a waiting caller or to this peer's loader.
///
/// It decides whether the result may be stored. The ``MissResolver`` that calls it decides how the result is stored and replicated.
package final class SourceLoader: Sendable {
    private let cluster: Cluster
    private let cache: CacheDescriptor
    private let dependencyNode: DependencyGraph.Node
    private let loads: SingleFlight
    private let entries: CacheEntries
    private let statistics: CacheStatistics
    private let inputs: InputTracker
    private let reloadableValues: ReloadableValues
    let provisionalLoads: ProvisionalLoads
    let recentFailures = RecentFailures()

    private let oversizedValueLog = LogThrottle<SingleTopic>()
    let tooManyTagsLog = LogThrottle<SingleTopic>()

    init(services: PeerServices, local: LocalLayer, loads: SingleFlight) {
        cluster = local.cluster
        cache = local.descriptor
        dependencyNode = local.dependencyNode
        self.loads = loads
        entries = local.entries
        statistics = local.statistics
        inputs = local.inputs
        reloadableValues = services.replicator.reloadableValues
        provisionalLoads = ProvisionalLoads(cache: local.descriptor, entries: local.entries, inputs: local.inputs)
    }

    /// Returns whether the key can be loaded, either by the cache's loader or by a waiting caller.
    func canLoad(_ lease: Stamp) -> Bool {
        cache.hasLoader || loads.canGrantLease(lease)
    }

    /// Loads a key from the data source. The ``LoadCoalescer`` decides on which instance.
    /// - Parameters:
    ///   - stamp: The stamp to store the result with. The default is the lease's.
    ///   - known: The key's latest stamp on other peers, if this peer's store may lack it.
    ///   - old: The value that is being replaced.
    ///   - fill: Stores the loaded value or absence, and returns whether it was stored. The waiters receive the result either way.
    /// - Returns: `nil` if the cache has no loader and no caller has loaded the key.
    package func loadFromSource(
        _ key: HashedKey,
        lease: LoadToken,
        storedAs stamp: Stamp? = nil,
        known: Stamp = .zero,
        replacing old: FoundValue? = nil,
        fill: (Content) async -> Bool
    ) async -> LoadResult? {
        let stamp = stamp ?? lease.stamp
        let generation = reloadableValues.generation
        var ownLoader: SingleFlight.OwnLoader?
        if let loader = cache.loader {
            ownLoader = { [self] in
                await run(loader, for: key, old: old, depth: lease.depth, renewal: InputRenewal(building: key, in: inputs))
            }
        }
        guard let delivery = await loads.grantLease(lease.stamp, replacing: old, ownLoader: ownLoader) else {
            // The task is cancelled if the load has failed, all waiters have left, or the peer is stopping. That is not a miss.
            return Task.isCancelled || cache.hasLoader ? .failed(CancellationError()) : nil
        }
        let checksResult = cache.keepsOldResults(for: delivery.runner)
        let limit = { (result: ErasedLoader.Result) -> Duration? in
            let provisionalTTL = self.provisionalLoads.admit(result, of: key, stamp: stamp, known: known)
            return Self.shorter(provisionalTTL, self.ttlInDoubt(ofLoadFrom: generation))
        }
        return await result(of: delivery.outcome, key, stamp: stamp, checksResult: checksResult, limit: limit, fill: fill)
    }

    /// Returns the longest TTL of a result whose invalidation this peer may miss. Unlike a drop, it also applies in the tier.
    private func ttlInDoubt(ofLoadFrom generation: UInt64) -> Duration? {
        guard cache.dropScope != nil else { return nil }
        if reloadableValues.wereDropped(since: generation) {
            return Duration.zero
        }
        return cluster.isInDoubt ? DoubtClearer.interval.duration : nil
    }

    /// Turns a load's outcome into the result for its waiters, and stores it if it is eligible.
    /// - Parameters:
    ///   - checksResult: If true, an absence is cached, and the load fails if its source version is older than the stored value's.
    ///   - limit: Returns the longest TTL of a result. Zero keeps a value from being stored.
    ///   - fill: Stores the result. By default, nothing is stored.
    func result(
        of outcome: LoadLease.Outcome,
        _ key: HashedKey,
        stamp: Stamp,
        checksResult: Bool,
        limit: (ErasedLoader.Result) -> Duration? = { _ in nil },
        fill: (Content) async -> Bool = { _ in false }
    ) async -> LoadResult {
        switch outcome {
        case .loaded(let loaded):
            let ttlMax = loaded.isStored ? limit(loaded) : nil
            return await keep(loaded, key, stamp: stamp, ttlMax: ttlMax, checksResult: checksResult, fill: fill)
        case .tooLarge:
            await replace(key, by: .tombstone(), fill)
            return .tooLarge
        case .failed(let error):
            return LoadResult(error)
        case .abandoned:
            return .notServing
        }
    }

    private func keep(
        _ result: ErasedLoader.Result,
        _ key: HashedKey,
        stamp: Stamp,
        ttlMax: Duration?,
        checksResult: Bool,
        fill: (Content) async -> Bool
    ) async -> LoadResult {
        guard let value = result.value else {
            let absenceTTL = Self.shorter(result.ttl ?? cache.options.absentFor, ttlMax)
            if checksResult, result.isStored, let absence = entries.absence(of: key, ttl: absenceTTL, tags: result.tags) {
                _ = await fill(absence)
            }
            let remaining = entries.cachedAbsenceTTL(key) ?? cluster.timeLeft(of: Self.shorter(result.ttl, ttlMax), since: stamp)
            return .absent(ttl: result.isStored ? remaining : .zero)
        }

        // A remaining TTL of zero also keeps readers from storing the values that they derive from this one.
        let ttl = Self.shorter(entries.ttl(result.ttl, key.hash), ttlMax)
        let remaining = result.isStored ? cluster.timeLeft(of: ttl, since: stamp) : .zero
        var loaded = FoundValue(
            bytes: value.bytes,
            object: value.object,
            stamp: stamp,
            ttl: remaining,
            source: .loaded,
            isCacheable: false,
            tags: result.tags
        )
        let isWithinLimits = checkLimits(of: loaded)
        // The value becomes cacheable only when `fill` has stored it.
        guard result.isStored else { return .value(loaded) }

        if ttlMax == .zero {
            statistics.counters.add(.fillsForgotten)
        } else if isWithinLimits {
            loaded.isCacheable = await fill(.value(value.bytes, ttl: ttl, isFill: true, tags: result.tags))
            finishFill(of: &loaded, key: key, ttl: ttl)
        } else {
            await replace(key, by: cache.removal(by: value.bytes), fill)
        }
        if checksResult, entries.isOutdated(loaded, key) {
            statistics.recordLoadError(OutdatedSource())
            return .failed(OutdatedSource())
        }
        return .value(loaded)
    }

    /// Returns the shorter of two TTLs. `nil` stands for no expiry.
    private static func shorter(_ first: Duration?, _ second: Duration?) -> Duration? {
        guard let first, let second else { return first ?? second }
        return min(first, second)
    }

    /// Returns whether a value is small enough, and has few enough tags, to be stored. Warns if it does not.
    private func checkLimits(of loaded: FoundValue) -> Bool {
        if loaded.bytes.readableBytes > cluster.valueBytesMax {
            warnOfOversizedValue(loaded.bytes.readableBytes)
            return false
        }
        if loaded.tags == .tooMany {
            warnOfTooManyTags()
            return false
        }
        return true
    }

    /// Records whether a stored value has expired, and that it came from the loader, so that dependent caches may reload it.
    private func finishFill(of loaded: inout FoundValue, key: HashedKey, ttl: Duration?) {
        loaded.isExpired = loaded.isCacheable && loaded.ttl == .zero
        if loaded.isCacheable, ttl != nil, dependencyNode.hasDependents {
            dependencyNode.loadedEntries.insert(key, stamp: loaded.stamp)
        }
    }

    /// Removes the stored value. Call this if a newer value was loaded but cannot be stored, so that reads stop returning the old value.
    private func replace(_ key: HashedKey, by removal: Content, _ fill: (Content) async -> Bool) async {
        if key.withView(entries.storedInfo)?.isTombstone == false {
            _ = await fill(removal)
        }
    }

    /// Counts an oversized value and warns once. Such a value cannot be sent, so each instance must load it itself.
    private func warnOfOversizedValue(_ byteCount: Int) {
        statistics.counters.add(.valuesTooLarge)
        guard oversizedValueLog.admits() else { return }
        cluster.logger.warning(
            "Loaded value is too large to store; every read will load it again",
            metadata: [
                LogKey.cache.rawValue: "\(cache.name)",
                LogKey.reason.rawValue: "\(byteCount) bytes encoded; \(cluster.valueLimitDescription)",
            ]
        )
    }

    /// Completes the result of a loader or a closure that has run in this process.
    package func complete(_ result: inout ErasedLoader.Result, of key: HashedKey) {
        // The TTL is chosen here, because the caller and the key's owner would apply different jitter.
        if result.value != nil {
            result.ttl = entries.ttl(result.ttl, key.hash)
        }
        statistics.recordIfUncached(result)
    }

    /// Counts a `getOrLoad` closure as a running loader, and returns its start. Throws if `limits.loadsMax` loaders are running.
    package func beginClosure() throws -> MonotonicTime {
        guard loads.loaders.reserve() else {
            throw TooManyLoads.error(in: cache)
        }
        return statistics.beginLoad()
    }

    package func endClosure(since startedAt: MonotonicTime) {
        statistics.endLoad(since: startedAt)
        loads.loaders.endReservation()
    }

    /// Calls the cache's loader in the current task, and records its inputs.
    /// - Parameter depth: The loader's ``LoadContext/depth``.
    func run(
        _ loader: ErasedLoader,
        for key: HashedKey,
        old: FoundValue? = nil,
        depth: Int,
        renewal: InputRenewal? = nil
    ) async -> LoadLease.Outcome {
        let recorder = inputs.makeInputRecorder(renewal: renewal)
        let context = LoadContext(depth: depth, inputs: recorder, tracker: inputs)
        let passesOldValue = loader.receivesOldValue && old?.isReusable == true
        let old = passesOldValue ? old : nil
        let startedAt = statistics.beginLoad()
        defer { statistics.endLoad(since: startedAt) }
        do {
            let loaded = try await cluster.traceLoad(cache: cache.name) {
                try await context.run { try await loader.load(key.bytes, old) }
            }
            guard var result = loaded else { return .failed(TooManyLoads()) }
            try recorder.checkInputs(of: cache)
            recorder.apply(to: &result, of: key, in: inputs, old: old)
            complete(&result, of: key)
            return .loaded(result)
        } catch {
            statistics.recordLoadError(error)
            return .failed(error)
        }
    }

    private func warnOfTooManyTags() {
        guard tooManyTagsLog.admits() else { return }
        cluster.logger.warning(
            "A loaded value has too many tags and was not stored. Replace some of its tags with a common tag.",
            metadata: [LogKey.cache.rawValue: "\(cache.name)", LogKey.reason.rawValue: "the limit is \(ValueTags.countMax) tags"]
        )
    }

    func tick() {
        recentFailures.removeExpired()
    }
}
