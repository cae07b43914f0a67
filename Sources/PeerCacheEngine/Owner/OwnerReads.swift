/// Implements the owner's side of a primary-backup cache (`protocol.md, "Request handling on the owner"`).
///
/// It handles requests from local callers, other peers and other regions, but only while this peer serves the key's slot. This file
/// contains the read path, which passes misses to a ``SingleFlight`` so that readers share one load.
package struct KeyOwner: KeyHolder {
    package let cache: UntypedCache

    package var cluster: Cluster { cache.cluster }

    // MARK: Requests from other peers

    func serveGet(_ request: CacheRequest, loadedBy loader: Request.Loader, usesNear: Bool) {
        let cache = cache
        let reply = request.reply
        let routing = cluster.routing
        let callerCanLoad = loader == .caller || (loader == .callerIfOwnerCannot && cache.loader == nil)
        let outcome = read(request.hash, routing, callerCanLoad: callerCanLoad) {
            request.respondWithStoredValue(usesNear: usesNear, refreshes: true, else: .noLoader) ? () : nil
        }
        switch outcome {
        case .refused:
            return reply.send(.notOwner(placement: routing.digest))
        case .takingOver:
            return readFromTakeoverSource(request.key) { found in
                if found != nil {
                    cache.counters.add(.served)
                }
                reply.send(found.map { .value($0) } ?? cache.cluster.notOwner)
            }
        case .found, .absent, .needsLoad:
            cache.counters.add(.served)
        }
        if case .found = outcome {
            return
        }
        let key = request.key
        let miss = cache.missReason(key)
        if case .absent = outcome {
            return reply.send(.noLoader(miss: miss))
        }
        request.callers.joinLoad(key, of: cache, for: reply, callerCanLoad: callerCanLoad) { result in
            switch result {
            // The backing store has no value either, but the caller may have a loader.
            case .absent where cache.backingStore != nil && cache.loader == nil && !callerCanLoad:
                reply.send(.noLoader(miss: miss))
            case .value(let loaded) where loaded.isStored && loaded.bytes.readableBytes > WireLimits.chunkBytes:
                cache.respondWithLargeValue(
                    key,
                    byteCount: loaded.bytes.readableBytes,
                    reply,
                    usesNear: usesNear,
                    orExpired: loaded.isExpired,
                    miss: miss,
                    else: .noLoader
                )
            default:
                cache.respond(
                    reply,
                    with: result,
                    nearNumber: usesNear ? cache.share(result, key, with: reply.connection.peer) : 0,
                    miss: miss
                )
            }
        }
    }

    /// Answers a caller that cannot reach the owner. This never loads the key. If this replica may have missed a write, it reports a miss.
    func serveAsReplica(_ request: CacheRequest, allowsExpired: Bool) {
        let isOwnerConnected = cluster.routing.owner(request.hash).map { $0 == cluster.me || cluster.isRecentlyConnected($0) } ?? true
        guard isLocalReplicaUsable(request.hash), isOwnerConnected else {
            return request.reply.send(.absent())
        }
        cache.counters.add(.served)
        if !request.respondWithStoredValue(orExpired: allowsExpired) {
            request.respondWithMiss()
        }
    }

    // MARK: Reads

    /// The result of a read, as far as the owner can determine it without waiting.
    package enum LocalRead<Value> {
        case found(Value)
        /// The key has no value, and this peer has no way to load it.
        case absent
        /// The key is not stored. ``UntypedCache/joinLoad(_:known:callerCanLoad:)`` will find or load it.
        case needsLoad
        /// This peer does not have the key's slot yet. ``KeyOwner/readFromTakeoverSource(_:completion:)`` may find the value.
        case takingOver
        /// This peer does not serve the key's slot.
        case refused
    }

    /// - Parameters:
    ///   - callerCanLoad: Whether the caller can load the key itself.
    ///   - lookUp: Reads the value from the local store, in the form that the caller needs.
    package func read<Value>(_ hash: UInt64, _ routing: Routing, callerCanLoad: Bool = false, lookUp: () -> Value?) -> LocalRead<Value> {
        let admission = cache.replicator.access(to: hash).admit(isOwner: routing.isOwned(hash))
        guard admission == .admitted else {
            return admission == .takingOver ? .takingOver : .refused
        }
        if let value = lookUp() {
            recordRead(hash)
            return .found(value)
        }
        if callerCanLoad || cache.hasDataSource {
            return .needsLoad
        }
        // Check again, because the slot may have been handed off and released during the lookup. The miss would then be false.
        return cache.replicator.isServing(hash) ? .absent : .refused
    }

    package func storedValue(_ key: HashedKey) -> FoundValue? {
        guard let found = cache.storedValue(key) else { return nil }
        cache.refreshIfDue(key, found)
        return found
    }

    /// Resolves a miss for all waiters. It checks for a cached absence, then tries the local store, the tier, and finally the loader. The
    /// loader's result is stored and replicated.
    package func findOrLoad(_ key: HashedKey, lease: LoadToken) async -> LoadResult {
        if cache.mayServeStale || cache.loads.canGrantLease(lease.stamp), isLocalReplicaUsable(key.hash),
            let ttl = cache.cachedAbsenceTTL(key)
        {
            return .absent(ttlMilliseconds: ttl)
        }
        // Check the store again, because an earlier load may have finished since the reader missed. If the key has moved to another owner,
        // carry on with the load. The waiters still get the result, but `fill` does not store it.
        if cache.replicator.isServing(key.hash), let found = cache.storedValue(key), found.stamp > lease.replaced {
            return .value(LoadedValue(found))
        }
        guard cache.replicator.isServing(key.hash) || cache.canLoad(lease.stamp) else { return .notServing }
        let tierResult = await readThrough(key, lease)
        if case .found(let found) = tierResult {
            return .value(found)
        }
        let result = await cache.loadFromSource(key, lease: lease.stamp) {
            isLocalReplicaUsable(key.hash) ? cache.storedValue(key, orExpired: true) : nil
        } fill: { content in
            fill(content, to: key, lease, writesBehind: !(tierResult.isMiss && content.isRemoval))
        }
        if let result {
            // If the result was not stored, near caches may still have an older value that this peer has dropped or evicted.
            if key.withView(cache.storedInfo) == nil {
                invalidateNearEntries(of: key, below: lease.stamp)
            }
            return result
        }
        // The cache has no loader, and no caller that can load the key is still waiting. If the slot has moved, do not report a miss,
        // because the new owner may have a value. Otherwise, check the store once more, in case the key was written meanwhile.
        guard cache.replicator.isServing(key.hash) else { return .notServing }
        return cache.storedValue(key).map { .value(LoadedValue($0)) } ?? .absent()
    }

    /// Whether this peer's copy of the key's slot is in sync, as the owner or as a replica.
    package func isLocalReplicaUsable(_ hash: UInt64) -> Bool {
        cache.replicator.access(to: hash).isReadable(isReplica: cluster.routing.isReplica(Slot(hash: hash), copies: cache.copies))
    }

    package func cachedFallback(_ key: HashedKey, known: Stamp) -> CachedFallback? {
        isLocalReplicaUsable(key.hash) ? cache.cachedFallback(key) : nil
    }

    package func hasSlot(_ hash: UInt64) -> Bool {
        cache.replicator.hasReplica(Slot(hash: hash))
    }

    /// Stores and replicates a result from the loader or the tier. Returns `false` if a newer write or placement has superseded it.
    package func fill(_ content: Content, to key: HashedKey, _ lease: LoadToken, writesBehind: Bool) -> Bool {
        let content = cache.hasLaggingSource ? limitedBySourceLag(content, of: key, lease.stamp) : content
        guard cache.replicator.access(to: key.hash).mayFill(loadedUnder: lease.placement, current: cluster.routing.digest) else {
            return false
        }
        let result: WriteResult = key.withView { key in
            content.withView { content in
                if case .value(let value, _, _, _) = content {
                    // Skip a value with an outdated source version. No replica receives it, so the watermark need not be raised.
                    let version = cache.store.sourceVersion(value, cache.index)
                    guard version == 0 || cache.store.wouldAccept(cache.id(key.hash), key.bytes.bytes, stamp: lease.stamp, version: version)
                    else { return .superseded }
                }
                return cache.apply(content, to: key, stamp: lease.stamp)
            }
        }
        // A removal succeeds even if its tombstone was dropped, because the eviction watermark still rejects older writes.
        guard result == .stored || content.isRemoval && result == .discarded else {
            cache.counters.add(.fillsForgotten)
            return false
        }
        // Near caches may still have an older value, even if this peer has evicted its own copy.
        invalidateNearEntries(of: key, below: cache.nearInvalidationStamp(key.hash, lease.stamp))
        send(content, of: key, stamp: lease.stamp, to: otherReplicas(key.hash))
        if writesBehind {
            cache.backingStore?.writeBehind(OwnedKey(key, of: cache), hash: key.hash, lease.stamp)
        }
        return true
    }

    func readThrough(_ key: HashedKey, _ lease: LoadToken) async -> ReadThrough {
        // A refresh skips the backing store, which would only return the value that is being replaced.
        guard let store = cache.backingStore, lease.replaced == .zero, cache.replicator.isServing(key.hash) else { return .unknown }
        return await store.readThrough(key, for: self, lease)
    }

    /// Records a read. Reads are reported to the replicas, so that they do not evict the key (`protocol.md, "Isolation of caches"`).
    func recordRead(_ hash: UInt64) {
        if cache.copies > 1 {
            cache.replicator.recentReads.record(cache.id(hash))
        }
        cache.auditor?.recordRead(hash)
    }
}

// MARK: Loads

extension UntypedCache {
    /// Starts or joins the load of a key that this peer owns, and waits for its result.
    /// - Parameters:
    ///   - known: The latest stamp that the caller knows for the key.
    ///   - callerCanLoad: Whether the caller can load the key itself, in which case it may be granted the lease.
    package func joinLoad(_ key: HashedKey, known: Stamp = .zero, callerCanLoad: Bool) async -> LoadResult {
        await loads.wait { joinLoad(key, known: known, callerCanLoad: callerCanLoad, waiter: $0) }
    }

    /// Starts or joins a load without suspending. `waiter` may get a cached result if the loader fails, is slow or is not needed.
    /// - Returns: An ID that the caller can use to stop waiting.
    package func joinLoad(_ key: HashedKey, known: Stamp, callerCanLoad: Bool, waiter: @escaping SingleFlight.Waiter) -> WaiterID {
        sampleForAudit(key.hash)
        var miss = missCheckingTags { self.miss(key, known: max(known, $0)) }
        miss.canLoad = callerCanLoad
        guard mayServeStale || callerCanLoad else {
            return loads.join(miss, waiter: waiter)
        }
        var softTimeout: Duration?
        if let fallback = cachedFallback(key, known: known) {
            guard case .value(let value) = fallback, !value.isStored else {
                waiter(fallback)
                return 0
            }
            let progress = loads.progress(of: miss.key, latestKnownStamp: miss.latestKnownStamp)
            // If the caller can load the key itself and no load is running, it loads immediately instead of taking the stale value.
            let isFirst = callerCanLoad && progress == .none
            // Keep the load running even after all of its readers have returned with the stale value.
            miss.continuesWithoutWaiters = true
            var decision = ExpiredRead(progress, softTimeout: isFirst ? nil : options.softTimeout)
            if dependencyNode.hasInputs, dependencyNode.supersededKeys.contains(key) {
                decision = .wait(nil)
            }
            switch decision {
            case .serveStale:
                if progress == .none {
                    loads.refresh(miss)
                }
                counters.add(.expiredHits)
                waiter(fallback)
                return 0
            case .wait(let time):
                softTimeout = time
            }
        }
        // Look up the stale value only when it is needed, so that a value that was removed in the meantime is not served.
        let staleResult: @Sendable () -> LoadResult? = {
            // A build that hangs never reports its result, and later readers must not keep waiting for such builds.
            self.dependencyNode.supersededKeys.remove(key)
            let fallback = self.cachedFallback(key, known: known)
            if case .value(let value) = fallback, !value.isStored {
                self.counters.add(.expiredHits)
            }
            return fallback
        }
        let id = loads.join(miss) { waiter($0.hasFailed ? staleResult() ?? $0 : $0) }
        if let softTimeout {
            loads.setSoftTimeout(id, to: softTimeout, else: staleResult)
        }
        return id
    }

    /// Describes the load that resolves a miss at the owner.
    /// - Parameters:
    ///   - known: The latest stamp that the caller knows for the key.
    ///   - replaced: Stored values up to this stamp are reloaded. Zero accepts any stored value.
    package func miss(_ key: HashedKey, known: Stamp, replacing replaced: Stamp = .zero) -> SingleFlight.Miss {
        let latestStamp = max(known, knownStamp(key))
        let loadKey = loadKey(key)
        let depth = LoadContext.currentDepth
        return SingleFlight.Miss(key: loadKey, lease: cluster.makeStamp(above: latestStamp), latestKnownStamp: latestStamp) {
            let lease = LoadToken(stamp: $0, placement: loadKey.placement, replaced: replaced)
            let result = await LoadContext(depth: depth + 1, cache: self).run { await self.keyHolder.findOrLoad(key, lease: lease) }
            if self.staleWindow > 0, self.dependencyNode.hasInputs {
                self.dependencyNode.supersededKeys.update(key, after: result)
            }
            return result
        }
    }

    func loadKey(_ key: HashedKey) -> LoadKey {
        LoadKey(cache: index.value, bytes: key.bytes, placement: cluster.routing.digest, hash: key.hash)
    }

    /// Returns whether the key can be loaded, either by the cache's loader or by a waiting caller.
    func canLoad(_ lease: Stamp) -> Bool {
        loader != nil || loads.canGrantLease(lease)
    }

    /// Loads a key from the data source. If a waiting caller can load the key, that caller is asked first. Otherwise, the loader runs.
    /// - Parameters:
    ///   - stamp: The stamp to store the result with. The default is `lease`.
    ///   - old: Looks up the value that is being replaced. It is called only if that value is needed.
    ///   - fill: Stores the loaded value or absence, and returns whether it was stored. The waiters receive the result either way.
    /// - Returns: `nil` if the cache has no loader and no caller has loaded the key.
    package func loadFromSource(
        _ key: HashedKey,
        lease: Stamp,
        storedAs stamp: Stamp? = nil,
        replacing old: () -> FoundValue? = { nil },
        fill: (Content) async -> Bool
    ) async -> LoadResult? {
        let startedAt = ClusterClock.monotonicNanoseconds
        if loader == nil || loads.canGrantLease(lease), let end = await loads.grantLease(lease, replacing: old(), hasLoader: loader != nil)
        {
            switch end {
            case .loaded(let loaded):
                return await storeLoadResult(key, stamp ?? lease, checksResult: true, since: startedAt, fill: fill) { loaded }
            case .failed(let error):
                return await storeLoadResult(key, stamp ?? lease, checksResult: true, since: startedAt, fill: fill) { throw error }
            case .tooLarge:
                await replace(key, by: .tombstone(), fill)
                return .tooLarge
            case .abandoned:
                break
            }
        }
        // The task is cancelled if the load timed out, all waiters left, or the peer is stopping. Fail instead of reporting a miss.
        if Task.isCancelled {
            return .failed(CancellationError())
        }
        guard let loader else { return nil }
        return await storeLoadResult(key, stamp ?? lease, checksResult: mayServeStale, since: startedAt, fill: fill) {
            try await callLoader(
                loader,
                for: key,
                old: loader.receivesOldValue ? old() : nil,
                renewal: InputRenewal(building: key, in: self)
            )
        }
    }

    /// Runs a load, and stores its result if it is eligible.
    /// - Parameters:
    ///   - checksResult: If true, an absence is cached, and the load fails if its source version is older than the stored value's.
    ///   - load: Produces the result, or returns `nil` if too many loaders are running.
    package func storeLoadResult(
        _ key: HashedKey,
        _ stamp: Stamp,
        checksResult: Bool,
        since startedAt: Int64,
        fill: (Content) async -> Bool,
        _ load: () async throws -> ErasedLoader.Result?
    ) async -> LoadResult {
        counters.add(.loads)
        defer { metrics.loadDuration.recordNanoseconds(ClusterClock.monotonicNanoseconds - startedAt) }
        do {
            guard let result = try await load() else { return .refused }
            guard let (bytes, object) = result.value else {
                // A loader that uses `try?` returns nil when it is cancelled, and that must not remove the stored value.
                if checksResult, result.isStored, !Task.isCancelled, let absence = absence(of: key, ttl: result.ttl) {
                    _ = await fill(absence)
                }
                // The stored absence is checked first, because `sourceLag` may have shortened its TTL.
                let remaining = cachedAbsenceTTL(key) ?? cluster.millisecondsLeft(of: result.ttl, since: stamp)
                return .absent(ttlMilliseconds: result.isStored ? remaining : 0)
            }
            // A remaining TTL of zero also keeps readers from storing the values that they derive from this one.
            let ttl = ttl(result.ttl, key.hash)
            let remaining = result.isStored ? cluster.millisecondsLeft(of: ttl, since: stamp) : 0
            var loaded = LoadedValue(
                bytes: bytes,
                object: object,
                stamp: stamp,
                ttlMilliseconds: remaining,
                isStored: false,
                tags: result.tags
            )
            if bytes.readableBytes > cluster.valueBytesMax {
                warnOfOversizedValue(bytes.readableBytes)
                if result.isStored {
                    await replace(key, by: removal(by: bytes), fill)
                }
            } else if result.tags == .tooMany {
                warnOfTooManyTags()
                if result.isStored {
                    await replace(key, by: removal(by: bytes), fill)
                }
            } else if result.isStored {
                loaded.isStored = await fill(.value(bytes, ttl: ttl, isFill: true, tags: result.tags))
                adoptStoredTTL(&loaded, of: key)
                loaded.isExpired = loaded.isStored && loaded.ttlMilliseconds == 0
                if loaded.isStored, ttl != nil, dependencyNode.hasDependents {
                    dependencyNode.loadedEntries.insert(key, stamp: stamp)
                }
            }
            if checksResult, result.isStored, isOutdated(loaded, key) {
                throw OutdatedSource()
            }
            return .value(loaded)
        } catch {
            counters.add(.loadErrors)
            metrics.loadError.withLock { $0 = error }
            return .failed(error)
        }
    }
}
