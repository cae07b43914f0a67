/// The caller's side of a primary-backup cache, in which a key's owner serves its reads and orders its writes
/// (`protocol.md, "Primary-backup caches"`). The ``KeyRouter`` finds the owner. If that is this peer, the ``KeyOwner`` is called directly.
package final class PrimaryBackupCache: Consistency {
    let cluster: Cluster
    let cache: CacheDescriptor
    let store: ByteStore
    let coherence: NearCoherence
    let replicator: Replicator
    let writes: WriteTracking
    let entries: CacheEntries
    let statistics: CacheStatistics
    let nearCache: NearEntries
    let requests: SharedRequests
    let inputs: InputTracker
    let primaryResolver: PrimaryBackupResolver
    let keyLoader: KeyLoader
    let fallbackLoader: FallbackLoader
    let keyOwner: KeyOwner
    package let replicaReader: ReplicaReader

    init(services: PeerServices, local: LocalLayer, loader: LoaderLayer, owner: OwnerLayer) {
        cluster = local.cluster
        cache = local.descriptor
        store = services.store
        coherence = services.coherence
        replicator = services.replicator
        writes = services.writes
        entries = local.entries
        statistics = local.statistics
        nearCache = local.nearCache
        requests = local.requests
        inputs = local.inputs
        primaryResolver = loader.primaryResolver
        keyLoader = loader.keyLoader
        fallbackLoader = loader.fallbackLoader
        keyOwner = owner.owner
        replicaReader = ReplicaReader(services: services, local: local)
    }

    var router: KeyRouter { KeyRouter(cluster: cluster) }

    /// Reads a key from this peer's own copy, or at its owner. If the owner is sick, this falls back on the other replicas.
    package func read(_ key: HashedKey, intent: ReadIntent) async throws -> ReadOutcome? {
        if let found = replicaReader.read(key, freshness: intent.freshness, cluster.routing), found.stamp >= intent.known {
            return .found(found)
        }
        let canLoad = intent.canLoad(in: cache)
        var refusal: Refusal?
        return try await router.run(.read(loads: canLoad), key.hash, hasFallback: acceptsFallbackReads(intent)) {
            step,
            routing,
            deadline -> KeyRouter.Attempt<ReadOutcome?> in
            let lastRefusal = refusal.take()
            switch step {
            case .send(let owner) where owner == routing.me:
                return try await readAsOwner(key, intent: intent)
            case .send(let owner):
                return try await read(key, at: owner, routing, intent: intent, deadline, refusal: &refusal)
            case .readReplicas(let unresponsive):
                if let found = try await readFromReplicas(key, routing, intent: intent, unresponsive: unresponsive, deadline: deadline) {
                    return .done(.found(found))
                }
                return .failed(.missedAtReplicas(wasOwnerConnected: cluster.health[unresponsive] != .longDisconnected))
            case .load, .wait, .fail:
                if cluster.isObserver, !canLoad, routing.placement.isEmpty {
                    throw router.noOwnerError
                }
                if let found = try await readDuringFailover(key, routing, intent: intent, deadline) {
                    return .done(.found(found))
                }
                statistics.history.record(key.hash, .absent, .ownerLost)
                if !intent.callerCanLoad {
                    try checkAnswered(key, after: lastRefusal)
                }
                return .done(nil)
            }
        }
    }

    /// Handles a miss that no replica has confirmed. It throws if the cache requires a response, and otherwise counts the miss.
    private func checkAnswered(_ key: HashedKey, after refusal: Refusal?) throws {
        if cache.failsClosed {
            let reason = unservedReason(of: key, after: refusal)
            throw EngineError(.peerUnreachable, cluster.explain("Cache \"\(cache.name)\": no replica served the key. \(reason)."))
        }
        inputs.activeRecorder?.distrust()
        if !cache.hasLoader {
            statistics.unansweredReads.add(1, ordering: .relaxed)
        }
    }

    private func readAsOwner(_ key: HashedKey, intent: ReadIntent) async throws -> KeyRouter.Attempt<ReadOutcome?> {
        switch keyOwner.read(key.hash, cluster.routing, callerCanLoad: intent.callerCanLoad, lookUp: { keyOwner.storedValue(key) }) {
        case .found(let found):
            return .done(.found(found))
        case .absent:
            return .done(.found(nil))
        case .takingOver:
            let found = await withCheckedContinuation { continuation in
                keyOwner.readFromTakeoverSource(key) { continuation.resume(returning: $0) }
            }
            if let found {
                return .done(.found(found))
            }
            return notServing(key, canLoad: intent.canLoad(in: cache))
        case .refused:
            return notServing(key, canLoad: intent.canLoad(in: cache))
        case .needsLoad:
            break
        }
        let load = await keyLoader.joinLoad(key, intent: intent)
        if case .tooLarge = load {
            return .done(nil)
        }
        guard let outcome = try inputs.readOutcome(of: load) else {
            return notServing(key, canLoad: intent.canLoad(in: cache))
        }
        return .done(outcome)
    }

    @inline(__always)
    private func read(
        _ key: HashedKey,
        at owner: PeerID,
        _ routing: Routing,
        intent: ReadIntent,
        _ deadline: Deadline,
        refusal: inout Refusal?
    ) async throws -> KeyRouter.Attempt<ReadOutcome?> {
        let loader = intent.requestedLoader(in: cache)
        let message = cache.message(.get(loadedBy: loader, known: intent.known, usesNear: cache.usesNear), key: key.bytes)
        let canLoad = intent.canLoad(in: cache)
        let policy = readPolicy(intent, canLoad: canLoad, deadline)
        var response: Response
        if intent.loadedBy == .nobody {
            response = await cluster.call(owner, message, timeout: timeoutWithoutLoad(deadline), waiting: policy)
        } else {
            // Even an owner without a loader can be waiting for another caller's `getOrLoad`.
            response = await requests.send(message, to: owner, intent: intent, waiting: policy)
        }
        if intent.freshness == .allWrites, canLoad, case .unanswered(.timedOut) = response {
            if await mayLoadLocally(key, despite: owner) {
                return .failed(.notAuthoritative)
            }
            let patientPolicy = readPolicy(intent, canLoad: false, deadline)
            response = await cluster.call(owner, message, timeout: RequestTimeout(deadline), waiting: patientPolicy)
        }
        if case .value(var found, let nearNumber, _) = response {
            found.isCacheable = cache.usesNear && coherence.mayCache(nearNumber, from: owner)
            return .done(.found(found))
        }
        statistics.history.record(key.hash, ifMissed: response)
        switch response {
        case .absent(_, _, let ttl):
            return .done(inputs.absentOutcome(ttl: ttl))
        case .load(let number, let old, let miss):
            return .done(.lease(LoadLease(grantor: .remote(owner), number: number, old: old, miss: miss)))
        case .notOwner(let placement, let reason):
            refusal = Refusal(by: owner, reason: reason)
            let event = router.refused(under: placement, by: owner, routing)
            guard let found = keyOwner.readAsPreviousOwner(key) else { return .failed(event) }
            return .done(.found(found))
        // An owner that is shutting down will soon have a successor.
        case .rejected(.shuttingDown) where cache.failsClosed && !intent.callerCanLoad:
            refusal = Refusal(by: owner, reason: .shuttingDown)
            return .failed(.refused(hasSamePlacement: true))
        case .noLoader, .rejected(.valueTooLarge), .rejected(.shuttingDown):
            return .done(nil)
        // An owner that still sends anything may have acknowledged a logout that its replicas lack.
        case .unanswered(.timedOut) where !policy.hasFallback && cache.failsClosed && cluster.health[owner] != .unresponsive:
            let cause = SlowOwnerError()
            throw EngineError(.peerUnreachable, "Cache \"\(cache.name)\": \(cause) (\(cluster.describe(owner))).", underlying: cause)
        // A stalled owner would have answered a hit, so a replica can only have an older value.
        case .unanswered(.timedOut) where cluster.health[owner] == .stalled:
            return .failed(.notAuthoritative)
        case .unanswered(.unreachable) where intent.freshness == .allWrites, .unanswered(.closed) where intent.freshness == .allWrites:
            if await cluster.waitForExpectedConnection(to: owner, routing, until: deadline.time) {
                return .failed(.refused(hasSamePlacement: true))
            }
            fallthrough
        default:
            return .failed(.unanswered(try unansweredReason(response, of: owner)))
        }
    }

    /// Returns the timeout of a read that no load can delay. It leaves time to find out whether the owner is unresponsive.
    private func timeoutWithoutLoad(_ deadline: Deadline) -> RequestTimeout {
        let remaining = max(.zero, deadline.time - ClusterClock.monotonicNow)
        return RequestTimeout((remaining + RequestTimeout.minimum).duration)
    }

    /// Reads a key without loading it. This sends a `readForUpdate` request, which never triggers a load.
    package func readCached(_ key: HashedKey) async throws -> FoundValue? {
        let intent = ReadIntent(loadedBy: .nobody)
        var refusal: Refusal?
        return try await router.run(.read(loads: false), key.hash, hasFallback: acceptsFallbackReads(intent)) {
            step,
            routing,
            deadline -> KeyRouter.Attempt<FoundValue?> in
            let lastRefusal = refusal.take()
            switch step {
            case .send(let owner) where owner == routing.me:
                guard let versioned = await keyOwner.readForUpdate(at: key) else { return notServing(key) }
                return .done(versioned.found)
            case .send(let owner):
                return try await readStored(key, at: owner, routing, deadline, refusal: &refusal)
            case .readReplicas(let unresponsive):
                if let found = try await readFromReplicas(key, routing, intent: intent, unresponsive: unresponsive, deadline: deadline) {
                    return .done(found)
                }
                return .failed(.missedAtReplicas(wasOwnerConnected: cluster.health[unresponsive] != .longDisconnected))
            case .load, .wait, .fail:
                if cluster.tasks.isStopped {
                    throw SingleFlight.stopped
                }
                if cluster.isObserver, routing.placement.isEmpty {
                    throw router.noOwnerError
                }
                if let found = try await readDuringFailover(key, routing, intent: intent, deadline) {
                    return .done(found)
                }
                try checkAnswered(key, after: lastRefusal)
                return .done(nil)
            }
        }
    }

    private func readStored(
        _ key: HashedKey,
        at owner: PeerID,
        _ routing: Routing,
        _ deadline: Deadline,
        refusal: inout Refusal?
    ) async throws -> KeyRouter.Attempt<FoundValue?> {
        let message = cache.message(.readForUpdate(locking: .never, callerCanLoad: cache.hasLoader), key: key.bytes)
        switch await cluster.call(owner, message, timeout: RequestTimeout(deadline), waiting: readPolicy(.get, canLoad: false, deadline)) {
        case .versionedValue(let versioned):
            releaseUpdateLock(versioned, of: key, to: owner)
            return .done(versioned.found)
        case .noLoader:
            return .done(nil)  // The owner does not know the cache, so it has stored nothing.
        case .rejected(.conflict):
            return .failed(.conflict)
        case .notOwner(let placement, let reason):
            refusal = Refusal(by: owner, reason: reason)
            return .failed(router.refused(under: placement, by: owner, routing))
        case .rejected(.shuttingDown):
            refusal = Refusal(by: owner, reason: .shuttingDown)
            return .failed(.refused(hasSamePlacement: true))  // The owner will soon have a successor.
        case let response:
            return .failed(.unanswered(try unansweredReason(response, of: owner)))
        }
    }

    package func readExpiredValue(_ key: HashedKey) async -> FoundValue? {
        guard cache.staleWindow > .zero else { return nil }
        return try? await readFromReplicas(key, cluster.routing, intent: .get, orExpired: true, deadline: cluster.makeDeadline())
    }

    /// Reads a key from its replicas when the owner is sick. Replicas return only stored values and never load.
    /// - Parameters:
    ///   - unresponsive: The unresponsive owner to skip, or `nil` to try the owner too.
    ///   - orExpired: Whether to accept an expired value.
    private func readFromReplicas(
        _ key: HashedKey,
        _ routing: Routing,
        intent: ReadIntent,
        unresponsive: PeerID? = nil,
        orExpired: Bool = false,
        deadline: Deadline
    ) async throws -> FoundValue? {
        if let unresponsive {
            cluster.logger.debug(
                "Key owner is not responding",
                metadata: [LogKey.peer.rawValue: "\(unresponsive)", LogKey.cache.rawValue: "\(cache.name)"]
            )
        }
        let owner = unresponsive ?? routing.owner(key.hash)
        // A replica may have missed an invalidation whose derived values are already removed, so only the owner can provide an input.
        let isInput = inputs.activeRecorder != nil

        for replica in routing.replicas(key.hash, copies: cache.copies) where replica != unresponsive {
            if isInput, replica != owner {
                continue
            }
            if let found = try await read(key, atReplica: replica, of: owner, intent: intent, orExpired: orExpired, deadline) {
                return found
            }
        }
        return nil
    }

    /// Asks a failed owner's successor for its replica's value. This is the last attempt of a read that cannot wait for the takeover.
    private func readDuringFailover(
        _ key: HashedKey,
        _ routing: Routing,
        intent: ReadIntent,
        _ deadline: Deadline
    ) async throws -> FoundValue? {
        let isInput = inputs.activeRecorder != nil
        guard acceptsFallbackReads(intent), !isInput, replicator.allowsFailoverReads(of: cache) else { return nil }
        guard let owner = routing.owner(key.hash), cluster.health[owner].isAnswering else { return nil }
        return try await read(key, atReplica: owner, of: owner, intent: intent, orExpired: false, deadline)
    }

    private func read(
        _ key: HashedKey,
        atReplica replica: PeerID,
        of owner: PeerID?,
        intent: ReadIntent,
        orExpired: Bool,
        _ deadline: Deadline
    ) async throws -> FoundValue? {
        var found: FoundValue?
        if replica == cluster.me {
            found = localReplicaValue(key, owner: owner, orExpired: orExpired)
        } else {
            let message = cache.message(.getFromReplica(allowsExpired: orExpired), key: key.bytes)
            let policy = readPolicy(intent, canLoad: false, deadline)
            let response = await cluster.call(replica, message, timeout: RequestTimeout(deadline), waiting: policy)
            if case .value(let value, _, _) = response {
                found = value
            }
        }
        guard var found else {
            try Task.checkCancellation()
            return nil
        }
        found.source = .fallback  // This also applies to a value from the local store.
        found.isCacheable = false  // A replica may lag behind its unresponsive owner.
        return found
    }

    private func localReplicaValue(_ key: HashedKey, owner: PeerID?, orExpired: Bool) -> FoundValue? {
        // A peer that has not been connected to the owner recently may have missed removals, so it must not use its local entry.
        if let owner, cluster.health[owner] == .longDisconnected {
            return nil
        }
        let isPromoted = !orExpired && replicator.servesHitsAsPromotedReplica(key.hash, of: cache)
        guard isPromoted || primaryResolver.isLocalReplicaUsable(key.hash) else { return nil }
        return entries.storedValue(key, orExpired: orExpired)
    }
}
