/// Reads a key through the cache's ``Consistency``, and rejects a result that this process has already invalidated.
///
/// It does not count reads or record them as inputs, so the engine can also use it for reads that the application has not asked for.
package final class FencedReader: Sendable {
    private let cluster: Cluster
    private let cache: CacheDescriptor
    private let pendingRemovals: PendingRemovals
    private let statistics: CacheStatistics
    private let inputs: InputTracker
    private let fences: InvalidationFences
    private let keyLoader: KeyLoader
    private let fallbackLoader: FallbackLoader
    private let recentFailures: RecentFailures
    private let requests: SharedRequests
    private let consistency: any Consistency
    private let leaseHolder: LeaseHolder

    init(services: PeerServices, local: LocalLayer, loader: LoaderLayer, consistency: any Consistency, leaseHolder: LeaseHolder) {
        cluster = local.cluster
        cache = local.descriptor
        pendingRemovals = services.pendingRemovals
        statistics = local.statistics
        inputs = local.inputs
        fences = local.fences
        keyLoader = loader.keyLoader
        fallbackLoader = loader.fallbackLoader
        recentFailures = loader.sourceLoader.recentFailures
        requests = local.requests
        self.consistency = consistency
        self.leaseHolder = leaseHolder
    }

    /// Returns the key's fresh value without loading it. The value must not be near-cached.
    package func readCachedUncounted(_ key: HashedKey) async throws -> FoundValue? {
        let isPending = pendingRemovals.covers(key, of: cache)
        let fence = fences.invalidationFence(for: key)
        guard !isPending, var found = try await consistency.readCached(key) else { return nil }
        guard !fences.isInvalidated(found, of: key, by: fence) else { return nil }
        found.isCacheable = false
        return found
    }

    /// Returns the key's stored value, which may have expired, without loading it. The value must not be near-cached.
    package func readEvenIfExpired(_ key: HashedKey) async -> FoundValue? {
        let isPending = pendingRemovals.covers(key, of: cache)
        let fence = fences.invalidationFence(for: key)
        guard !isPending, let found = await fetchEvenIfExpired(key) else { return nil }
        return fences.isInvalidated(found, of: key, by: fence) ? nil : found
    }

    /// Asks the replicas only if the owner does not answer, because they may not have received a removal yet.
    private func fetchEvenIfExpired(_ key: HashedKey) async -> FoundValue? {
        guard !cache.isStrict else { return await consistency.readExpiredValue(key) }
        guard let owner = cluster.routing.owner(key.hash) else { return nil }
        if owner == cluster.me {
            return keyLoader.valueEvenIfExpired(key)
        }
        let request = cache.message(.getFromReplica(allowsExpired: true), key: key.bytes)
        switch await cluster.call(owner, request, timeout: cluster.defaultTimeout, waiting: .unlessSick) {
        case .value(let found, _, _):
            return found
        case .unanswered:
            return await consistency.readExpiredValue(key)
        default:
            return nil
        }
    }

    /// Reads a key. If the key has to be loaded, all of its readers share one load.
    func sharedOutcome(_ key: HashedKey, intent: ReadIntent) async throws -> ReadOutcome {
        guard !pendingRemovals.covers(key, of: cache) else { return try await bypassInvalidatedValue(of: key, intent: intent) }
        let fence = fences.invalidationFence(for: key)
        var shared: ReadOutcome?
        do {
            shared = try await consistency.read(key, intent: intent.knowing(fences.absenceFence(fence)))
            if case .found(let found?) = shared {
                if found.stamp == intent.undecodable {
                    shared = try await readReplacement(of: found, key, intent: intent)
                } else if !fences.isInvalidated(found, of: key, by: fence) {
                    return .found(found)
                }
            }
        } catch let error as EngineError where intent.canLoad(in: cache) {
            return try await recover(from: error, key, intent: intent)
        }
        return try await completeMiss(of: key, after: shared, intent: intent, fence: fence)
    }

    /// Completes a read that has found no usable value. This is not inlined, because every hit would then pay for its copies.
    /// - Parameter shared: The cluster's answer, or `nil` if no peer has served the key.
    @inline(never)
    private func completeMiss(
        of key: HashedKey,
        after shared: ReadOutcome?,
        intent: ReadIntent,
        fence: InvalidationFence
    ) async throws -> ReadOutcome {
        let outcome: ReadOutcome
        if let shared {
            outcome = shared
        } else {
            outcome = try await loadUnserved(key, intent: intent)
        }
        guard let value = outcome.value, fences.isInvalidated(value, of: key, by: fence) else { return outcome }
        if case .lease(let lease) = outcome {
            leaseHolder.abandon(lease, of: key)
        }
        return try await bypassInvalidatedValue(of: key, intent: intent)
    }

    private func bypassInvalidatedValue(of key: HashedKey, intent: ReadIntent) async throws -> ReadOutcome {
        statistics.history.record(key.hash, .absent)
        return try await fallbackLoader.loadLocally(key, intent: intent)
    }

    /// Loads a key that no peer can serve. If the loader fails, this returns a replica's expired value.
    private func loadUnserved(_ key: HashedKey, intent: ReadIntent) async throws -> ReadOutcome {
        do {
            return try await fallbackLoader.loadLocally(key, intent: intent)
        } catch {
            guard cache.staleWindow > .zero, let found = await consistency.readExpiredValue(key) else { throw error }
            guard found.stamp != intent.undecodable else { throw error }
            statistics.recordStaleRead(found)
            return .found(found)
        }
    }

    /// Keeps another instance's trouble from failing a read that can load the key itself.
    private func recover(from error: EngineError, _ key: HashedKey, intent: ReadIntent) async throws -> ReadOutcome {
        switch error.kind {
        // Another instance may be loading the key, and nothing would order a local load with that one.
        case .loadFailed where !cache.options.allowsSecondLoads, .overloaded where !cache.options.allowsSecondLoads:
            throw recentFailures.error(of: key, by: intent.runner.kind) ?? error
        case .loadFailed where intent.callerCanLoad || !cache.options.loadsOnOwner:
            if let ownError = recentFailures.error(of: key, by: intent.runner.kind) {
                throw ownError
            }
        case .overloaded, .incompatibleCache:
            break
        default:
            throw error
        }
        return try await fallbackLoader.loadLocally(key, intent: intent)
    }

    /// Has the key's owner load a replacement for a value. All readers that cannot decode the value share this load.
    /// - Returns: The load's result or its lease. If the owner cannot replace the value, the outcome is that same value.
    private func readReplacement(of found: FoundValue, _ key: HashedKey, intent: ReadIntent) async throws -> ReadOutcome {
        let unchanged = ReadOutcome.found(found)
        guard let peer = cluster.routing.owner(key.hash) else { return unchanged }
        if peer == cluster.me {
            let load = await keyLoader.loads.wait { keyLoader.joinReplacement(of: found.stamp, key, intent: intent, waiter: $0) }
            return try inputs.readOutcome(of: load) ?? unchanged
        }
        let request = cache.message(.getReplacement(of: found.stamp, loadedBy: intent.requestedLoader(in: cache)), key: key.bytes)
        let response = await requests.send(request, to: peer, intent: intent, waiting: cache.loadWaitPolicy)
        switch response {
        case .value(var replacement, _, _):
            replacement.isCacheable = false  // The owner has not registered this peer for invalidations.
            return .found(replacement)
        case .absent(_, _, let ttl):
            return inputs.absentOutcome(ttl: ttl)
        case .load(let number, let old, let reason):
            return .lease(LoadLease(grantor: .remote(peer), number: number, old: old, miss: reason))
        case .loadFailed, .timedOut, .rejected(.overloaded), .unanswered(.cancelled):
            throw cache.error(of: response, from: peer)
        default:
            return unchanged
        }
    }
}
