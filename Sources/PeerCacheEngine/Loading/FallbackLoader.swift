/// Runs the application's loader for callers in this process, without storing the result. This happens when the key's owner is
/// sick or overloaded, or has no usable value.
package final class FallbackLoader: Sendable {
    /// Who else may receive the result of the cache's loader.
    package enum Sharing {
        case localReaders
        case nobody
    }

    private let cluster: Cluster
    private let cache: CacheDescriptor
    private let store: ByteStore
    private let lease: LeaseKeeper
    private let pendingRemovals: PendingRemovals
    private let dependencyNode: DependencyGraph.Node
    let fallbackLoads: SingleFlight
    private let statistics: CacheStatistics
    private let inputs: InputTracker
    private let fences: InvalidationFences
    private let sourceLoader: SourceLoader
    private let writeStamps: WriteStamps

    init(services: PeerServices, local: LocalLayer, fallbackLoads: SingleFlight, sourceLoader: SourceLoader) {
        cluster = local.cluster
        cache = local.descriptor
        store = services.store
        lease = services.replicator.lease
        pendingRemovals = services.pendingRemovals
        dependencyNode = local.dependencyNode
        self.fallbackLoads = fallbackLoads
        statistics = local.statistics
        inputs = local.inputs
        fences = local.fences
        self.sourceLoader = sourceLoader
        writeStamps = services.writeStamps
    }

    /// Loads a key whose owner is sick. The result is shared locally but not stored, because the owner may have a newer value.
    /// Among callers that can load the key themselves, one gets a lease instead.
    /// - Parameter intent: Decides only who loads the key. Its stamps do not matter, because no stored value is read.
    package func loadLocally(_ key: HashedKey, intent: ReadIntent = .get, sharing: Sharing = .localReaders) async throws -> ReadOutcome {
        // A local load is not ordered with the key's writes, so nothing that is derived from its result may be stored.
        if intent.canLoad(in: cache) {
            inputs.activeRecorder?.distrust()
        }
        if intent.callerCanLoad {
            return try await shareAmongCallers(key)
        }
        guard let loader = cache.loader else {
            // A stopped peer must not report a miss, because other peers may have the key and were not asked.
            if cluster.tasks.isStopped {
                throw SingleFlight.stopped
            }
            return .found(nil)
        }
        statistics.counters.add(.fallbackLoads)
        let scope: LoadKey.Scope = sharing == .nobody ? .unshared(cluster.makeStamp(above: .zero).clock) : .local
        let loadKey = LoadKey(bytes: key.bytes, scope: scope, hash: key.hash)
        let depth = LoadContext.currentDepth
        let miss = localMiss(of: key, loadKey, freshness: intent.freshness) { stamp in
            await self.loadUnstored(key, by: loader, stamp: stamp, callerDepth: depth)
        }
        return try inputs.readOutcome(of: await fallbackLoads.load(miss)) ?? .found(nil)
    }

    /// Keeps later reads in this process from sharing a local load that began before this write.
    func noteWrite(of key: HashedKey, at stamp: Stamp) {
        guard fallbackLoads.count > 0 else { return }
        writeStamps.record(cluster.makeStamp(above: stamp), for: key)
    }

    /// Grants one of the key's local callers a lease, and gives the others the result of its closure.
    private func shareAmongCallers(_ key: HashedKey) async throws -> ReadOutcome {
        statistics.counters.add(.fallbackLoads)
        let loadKey = LoadKey(bytes: key.bytes, scope: .localCallers, hash: key.hash)
        var miss = localMiss(of: key, loadKey) { await self.waitForLeaseHolder(of: key, stamp: $0) }
        miss.runner = LoadRunner(.closure, on: .local)
        // This load only waits for a closure, which counts as a loader by itself.
        miss.tasks = cluster.tasks

        switch try inputs.readOutcome(of: await fallbackLoads.load(miss)) {
        case .lease(let lease):
            return .lease(LoadLease(grantor: .fallback, number: lease.number))
        case .found(let found):
            return .found(found)
        case nil:
            return .lease(LoadLease(grantor: .ungranted))
        }
    }

    private func waitForLeaseHolder(of key: HashedKey, stamp: Stamp) async -> LoadResult {
        guard let delivery = await fallbackLoads.grantLease(stamp, replacing: nil, ownLoader: nil) else {
            // Without the error, every waiting caller would run its own closure when the peer stops.
            return fallbackLoads.isShuttingDown ? .failed(CancellationError()) : .notServing
        }
        return await sourceLoader.result(of: delivery.outcome, key, stamp: stamp, checksResult: false)
    }

    /// Passes a closure's outcome to the local callers that wait for it, if this loader has granted its lease.
    func end(_ lease: LoadLease, _ outcome: LoadLease.Outcome) async {
        guard case .fallback = lease.grantor else { return }
        // Wait until the load has ended, so that the caller's next read does not join it.
        await withCheckedContinuation { continuation in
            fallbackLoads.deliver(outcome, by: lease.number) { _ in continuation.resume() }
        }
    }

    /// Calls the loader in the current task and does not store its result.
    /// - Parameter callerDepth: The ``LoadContext/depth`` of the read that caused the load.
    func loadUnstored(
        _ key: HashedKey,
        by loader: ErasedLoader,
        stamp: Stamp,
        callerDepth: Int = LoadContext.currentDepth
    ) async -> LoadResult {
        let outcome = await sourceLoader.run(loader, for: key, depth: callerDepth + 1)
        return await sourceLoader.result(of: outcome, key, stamp: stamp, checksResult: cache.mayServeStale)
    }

    /// Returns the request for a local load. It can share a running load only if that load began after the key's latest invalidation.
    private func localMiss(
        of key: HashedKey,
        _ loadKey: LoadKey,
        freshness: ReadIntent.Freshness = .configured,
        load: @escaping @Sendable (Stamp) async -> LoadResult
    ) -> SingleFlight.Miss {
        let writeStamp = writeStamps.latest(for: key)
        let keyFence = max(pendingRemovals.recent.loadFence(for: cache.fenceID(key.hash)), store.clearWatermark(cache.index))
        let makeMiss = { @Sendable [self] (tagFence: Stamp) in
            let fence = max(keyFence, tagFence)
            return SingleFlight.Miss(key: loadKey, lease: cluster.makeStamp(above: fence), latestKnownStamp: fence, load: load)
        }

        // A local load does not hear of other peers' invalidations. A reader for which the running load is too old therefore waits for it
        // to end, and then shares a new load with the other readers that have waited.
        let arrival = cluster.makeStamp(above: .zero)
        let oldestAccepted = arrival.clock.earlier(by: toleratedStaleness(freshness))
        var miss = fences.missCheckingTags(makeMiss)
        miss.retryIfStale = { [retryIfTagged = miss.retryIfStale] stamp, tags in
            stamp.clock < oldestAccepted || stamp <= writeStamp ? makeMiss(arrival) : retryIfTagged?(stamp, tags)
        }
        return miss
    }

    /// How long before a read a shared load may have begun. The read could have returned a near-cache entry of that age too, but only in
    /// the group that serves.
    private func toleratedStaleness(_ freshness: ReadIntent.Freshness) -> TimeSpan {
        guard cluster.isObserver || lease.isHeld else { return .zero }
        let isPartOfDerivedValue = dependencyNode.hasInputs || inputs.activeRecorder != nil
        let mustSeeAllWrites = cache.isStrict || cache.usesReadLeases || isPartOfDerivedValue || freshness == .allWrites
        return mustSeeAllWrites ? .zero : cache.nearFor
    }
}
