/// Runs the application's loader for callers in this process, without storing the result. This happens when the key's owner is
/// unresponsive, or has no loader and has granted this peer a lease.
package final class FallbackLoader: Sendable {
    /// The result of a load that ran under a lease from the key's owner.
    struct LeasedLoad {
        /// The value for the caller, or `nil` if the key has none.
        let found: FoundValue?
        /// The outcome to report to the owner.
        let outcome: LoadLease.Outcome
    }

    private let cluster: Cluster
    private let cache: CacheDescriptor
    private let store: ByteStore
    private let pendingRemovals: PendingRemovals
    private let dependencyNode: DependencyGraph.Node
    let fallbackLoads: SingleFlight
    private let statistics: CacheStatistics
    private let inputs: InputTracker
    private let fences: InvalidationFences
    private let sourceLoader: SourceLoader

    init(
        cluster: Cluster,
        cache: CacheDescriptor,
        store: ByteStore,
        pendingRemovals: PendingRemovals,
        dependencyNode: DependencyGraph.Node,
        fallbackLoads: SingleFlight,
        statistics: CacheStatistics,
        inputs: InputTracker,
        fences: InvalidationFences,
        sourceLoader: SourceLoader
    ) {
        self.cluster = cluster
        self.cache = cache
        self.store = store
        self.pendingRemovals = pendingRemovals
        self.dependencyNode = dependencyNode
        self.fallbackLoads = fallbackLoads
        self.statistics = statistics
        self.inputs = inputs
        self.fences = fences
        self.sourceLoader = sourceLoader
    }

    /// Loads a key whose owner is unresponsive. The result is shared locally but not stored, because the owner may have a newer value.
    /// A caller that can load the key itself gets a lease instead.
    /// - Parameter intent: Decides only who loads the key. Its stamps do not matter, because no stored value is read.
    package func loadLocally(_ key: HashedKey, intent: ReadIntent = .get) async throws -> ReadOutcome {
        // A local load is not ordered with the key's writes, so nothing that is derived from its result may be stored.
        if intent.canLoad(in: cache) {
            inputs.activeRecorder?.distrust()
        }
        if intent.callerCanLoad {
            return .lease(LoadLease(grantor: .ungranted))
        }
        guard let loader = cache.loader else {
            // A stopped peer must not report a miss, because other peers may have the key and were not asked.
            if cluster.tasks.isStopped {
                throw EngineError(.shuttingDown, "The peer has stopped.")
            }
            return .found(nil)
        }
        let loadKey = LoadKey(cache: cache.index.value, bytes: key.bytes)
        let found = try await loadShared(key, by: loader, loadKey, replacing: nil)
        return .found(found)
    }

    /// Runs the loader for the holder of a lease. No other caller shares this load.
    func load(_ key: HashedKey, by loader: ErasedLoader, under lease: LoadLease) async throws -> LeasedLoad {
        // The owner needs the loader's own result, with its full TTL and whether to store it. The load runs in another task, and its
        // `LoadResult` carries neither.
        let loaderResult = Lock<ErasedLoader.Result?>(nil)
        let loadKey = LoadKey(cache: cache.index.value, bytes: key.bytes, scope: .lease(lease.number))
        let found = try await loadShared(key, by: loader, loadKey, replacing: lease.old) { result in
            loaderResult.withLock { $0 = result }
        }
        guard let result = loaderResult.withLock({ $0 }) else {
            return LeasedLoad(found: found, outcome: .abandoned)
        }
        return LeasedLoad(found: found, outcome: .loaded(result))
    }

    /// Runs the loader. Local callers that pass the same `loadKey` share the load.
    private func loadShared(
        _ key: HashedKey,
        by loader: ErasedLoader,
        _ loadKey: LoadKey,
        replacing old: FoundValue?,
        _ onResult: @escaping @Sendable (ErasedLoader.Result) -> Void = { _ in }
    ) async throws -> FoundValue? {
        statistics.counters.add(.fallbackLoads)
        let depth = LoadContext.currentDepth
        let miss = localMiss(of: key, loadKey) { stamp in
            await self.loadUnstored(key, by: loader, stamp: stamp, callerDepth: depth, replacing: old, onResult)
        }
        let result = await fallbackLoads.load(miss)
        guard case .found(let found) = try inputs.readOutcome(of: result) else { return nil }
        return found
    }

    /// Calls the loader in the current task and does not store its result.
    /// - Parameters:
    ///   - callerDepth: The ``LoadContext/depth`` of the read that caused the load.
    ///   - onResult: Receives the loader's result.
    func loadUnstored(
        _ key: HashedKey,
        by loader: ErasedLoader,
        stamp: Stamp,
        callerDepth: Int = LoadContext.currentDepth,
        replacing old: FoundValue? = nil,
        _ onResult: (ErasedLoader.Result) -> Void = { _ in }
    ) async -> LoadResult {
        await sourceLoader.storeLoadResult(
            key,
            stamp,
            checksResult: cache.mayServeStale,
            since: ClusterClock.monotonicNow,
            fill: { _ in false }
        ) {
            let context = LoadContext(depth: callerDepth + 1, tracker: inputs)
            let old = loader.receivesOldValue ? old : nil
            let loaded = try await context.run { try await sourceLoader.callLoader(loader, for: key, old: old) }
            guard var result = loaded else { return nil }
            sourceLoader.resolveTTL(of: &result, key)
            onResult(result)
            return result
        }
    }

    /// Returns the request for a local load. It can share a running load only if that load began after the key's latest invalidation.
    private func localMiss(
        of key: HashedKey,
        _ loadKey: LoadKey,
        load: @escaping @Sendable (Stamp) async -> LoadResult
    ) -> SingleFlight.Miss {
        let keyFence = max(pendingRemovals.recent.loadFence(for: key.hash), store.clearWatermark(cache.index))
        let makeMiss = { @Sendable [cluster] (tagFence: Stamp) in
            let fence = max(keyFence, tagFence)
            return SingleFlight.Miss(key: loadKey, lease: cluster.makeStamp(above: fence), latestKnownStamp: fence, load: load)
        }
        let isPartOfDerivedValue = dependencyNode.hasInputs || inputs.activeRecorder != nil
        guard cache.isStrict || isPartOfDerivedValue else {
            return fences.missCheckingTags(makeMiss)
        }
        // This peer may be cut off from other peers' invalidations. In a strict cache, and for a derived value or its input, the reader
        // therefore waits for an older load to end, and then shares a new load with the other readers that have waited.
        let arrival = cluster.makeStamp(above: .zero)
        var miss = makeMiss(.zero)
        miss.retryIfStale = { stamp, _ in stamp < arrival ? makeMiss(arrival) : nil }
        return miss
    }
}
