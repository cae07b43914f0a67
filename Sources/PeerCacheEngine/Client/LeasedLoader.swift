/// Runs the cache's loader for a reader to which another peer has granted a ``LoadLease``.
///
/// Readers on all instances may be waiting for the load. It therefore runs in its own task, which outlives the reader if necessary, and
/// sees none of the reader's task-local values.
final class LeasedLoader: Sendable {
    private let cluster: Cluster
    private let cache: CacheDescriptor
    private let statistics: CacheStatistics
    private let inputs: InputTracker
    private let sourceLoader: SourceLoader
    private let loads: SingleFlight
    private let leaseHolder: LeaseHolder
    private let fencedReader: FencedReader

    init(local: LocalLayer, loader: LoaderLayer, leaseHolder: LeaseHolder, fencedReader: FencedReader) {
        cluster = local.cluster
        cache = local.descriptor
        statistics = local.statistics
        inputs = local.inputs
        sourceLoader = loader.sourceLoader
        loads = loader.fallbackLoader.fallbackLoads
        self.leaseHolder = leaseHolder
        self.fencedReader = fencedReader
    }

    /// Loads a key, and sends the result to its owner. The owner stores it and answers the other readers.
    /// - Parameter undecodable: The stamp of a value that is of no use to the caller, even if the load fails.
    func load(_ key: HashedKey, under lease: LoadLease, rejecting undecodable: Stamp?) async throws -> FoundValue? {
        guard let loader = cache.loader, !Task.isCancelled else {
            leaseHolder.abandon(lease, of: key)
            try Task.checkCancellation()
            return nil
        }
        let depth = LoadContext.currentDepth + 1
        let stamp = cluster.makeStamp(above: .zero)
        let loadKey = LoadKey(bytes: key.bytes, scope: .lease(lease.number), hash: key.hash)
        var miss = SingleFlight.Miss(key: loadKey, lease: stamp, latestKnownStamp: stamp) { stamp in
            await self.run(loader, for: key, under: lease, stamp: stamp, depth: depth, rejecting: undecodable)
        }
        miss.continuesWithoutWaiters = true

        let old = lease.old?.stamp == undecodable ? nil : lease.old
        var result = await loads.wait { waiter in
            let id = loads.join(miss, waiter: waiter)
            if let old, let softTimeout = cache.options.softTimeout {
                loads.setSoftTimeout(id, to: softTimeout) { self.serveStale(old) }
            }
            return id
        }

        switch result {
        // The loader has not started or has not ended in time, so it has reported nothing.
        case .refused, .failed(is EngineError):
            leaseHolder.abandon(lease, of: key)
            if cache.mayServeStale, let stored = await fencedReader.readEvenIfExpired(key), stored.stamp != undecodable {
                result = serveStale(stored)
            }
        case .failed where Task.isCancelled:
            cancelOnceUnawaited(stamp, under: lease, of: key)
        default:
            break
        }
        return try inputs.readOutcome(of: result)?.value
    }

    private func run(
        _ loader: ErasedLoader,
        for key: HashedKey,
        under lease: LoadLease,
        stamp: Stamp,
        depth: Int,
        rejecting undecodable: Stamp?
    ) async -> LoadResult {
        let renewal = InputRenewal(building: key, in: inputs, under: lease)
        let outcome = await sourceLoader.run(loader, for: key, old: lease.old, depth: depth, renewal: renewal)
        // A loader that uses `try?` returns nil when it is cancelled, and that must not reach other readers.
        guard !Task.isCancelled else {
            leaseHolder.abandon(lease, of: key)
            return .failed(CancellationError())
        }

        let receipt = await leaseHolder.report(outcome, of: lease, key, by: .loader)
        if let stale = receipt.stale, stale.stamp != undecodable {
            return .value(stale)
        }
        if var accepted = receipt.accepted, case .loaded(let loaded) = outcome, let value = loaded.value {
            accepted.bytes = value.bytes
            accepted.object = value.object
            accepted.tags = loaded.tags
            return .value(accepted)
        }
        let result = await sourceLoader.result(of: outcome, key, stamp: stamp, checksResult: false)
        if case .absent = result, receipt.isAcknowledged {
            return .absent(ttl: receipt.derivedTTLMax)
        }
        return inputs.needsOwnerCheck ? result.distrusted : result
    }

    private func serveStale(_ stored: FoundValue) -> LoadResult {
        var found = stored
        found.isCacheable = false
        statistics.recordStaleRead(found)
        return .value(found)
    }

    /// Cancels the load of a cancelled reader as soon as no other reader waits for it. Only the owner knows those readers.
    private func cancelOnceUnawaited(_ load: Stamp, under lease: LoadLease, of key: HashedKey) {
        cluster.tasks.start { [self] in
            while await leaseHolder.keepIfAwaited(lease, of: key) {
                try? await ClusterClock.sleep(for: ClusterClock.tickInterval.duration)
            }
            loads.cancel(load)
        }
    }
}
