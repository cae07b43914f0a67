internal import PeerCacheEngine
internal import PeerCacheTier
internal import PeerCacheQuorum

extension CachePeer {
    /// Returns the cache with this name, creating it if necessary. See ``CacheRegistry/register(_:types:differences:make:)``.
    func register(_ name: String, options: CacheOptions, types: CacheTypes, loader: ErasedLoader?) -> UntypedCache {
        // A hosted cache is not announced, and is registered on an event loop, which must not wait for the lock.
        if types.isHosted {
            return findOrCreate(name, options: options, types: types, loader: loader)
        }
        // A concurrent caller must not get the cache before it has been announced, or the other peers would reject its requests.
        return registration.withLock { _ in findOrCreate(name, options: options, types: types, loader: loader) }
    }

    private func findOrCreate(_ name: String, options: CacheOptions, types: CacheTypes, loader: ErasedLoader?) -> UntypedCache {
        var index = CacheIndex(0)
        var failure: PeerCacheError?
        var needsNewCache = true
        if let existing = engine.caches[name] {
            needsNewCache = types.replaces(existing.descriptor.types)
        }
        if needsNewCache {
            // Registering in the store may evict entries, so do it outside the registry's lock. Concurrent calls get the same index.
            do throws(PeerCacheError) {
                index = try registerInStore(name, options: options, types: types, hasLoader: loader != nil)
            } catch {
                failure = error
            }
        }

        // A standalone test peer runs a strict cache as a primary-backup cache. With only one peer, both kinds give the same guarantees.
        let mayVote = failure == nil && !cluster.lifecycle.isAlone
        let quorumSizes = mayVote ? options.quorumSizes : nil
        let votes = quorumSizes.flatMap { voters.votes(of: $0) }
        let baseSecret = hashKey.hashSecret(cache: CacheName.base(of: name))
        // A key has the same voters in all versions of a strict cache, so that their quorums overlap.
        let secret = quorumSizes == nil ? hashKey.hashSecret(cache: name) : baseSecret
        let replaced = engine.caches[name]
        let hadRenewedEntries = replaced?.descriptor.renewsNearEntries ?? false
        let (cache, isNew) = engine.caches.register(name, types: types) { existing in
            options.differences(from: existing, loader: loader)
        } make: { conflict in
            var definition = CacheDefinition(
                name: name,
                options: options,
                types: types,
                secret: secret,
                metrics: metrics.cacheMetrics(name)
            )
            definition.baseSecret = baseSecret
            definition.index = index
            definition.replacedReaderWait = replaced?.descriptor.readerWait
            definition.replacedSubscribers = replaced?.nearCache.subscribers
            definition.failure = conflict ?? failure
            if definition.failure == nil {
                definition.loader = loader
                definition.strictSupport = votes.map(QuorumSupport.init)
                attachTierAndRegions(to: &definition, name: name, options: options)
            }
            return engine.makeCache(definition)
        }
        if let failure = cache.descriptor.failure, types.isDeclared || types.isHosted {
            logRefusal(of: cache.baseName, failure)
        }
        guard isNew else { return cache }
        cache.descriptor.applyRetention(in: engine.store)
        // The new cache does not send invalidations for the values that other peers have near-cached from the cache that it replaces.
        if hadRenewedEntries, !cache.descriptor.renewsNearEntries {
            engine.coherence.invalidateAll()
        }
        if let replaced {
            releaseEntries(of: replaced, succeededBy: cache)
        }
        _ = cache.statistics.metrics.storeIndices.withLock { $0.insert(cache.index) }
        if replaced == nil {
            engine.links.add(cache)
        }
        recordRelations(of: cache, options: options)
        warnIfObserverExpectsAudits(of: cache, options: options)
        engine.plugins.send(.cacheAdded(cache))
        updatePlacement(for: cache, types: types)
        return cache
    }

    /// Reports a registration that comes too late for the start to throw its error. Some of its calls, such as `invalidate`, cannot throw.
    func logRefusal(of name: String, _ error: any Error) {
        guard cluster.lifecycle.transport != nil, refusalLog.admits(name) else { return }
        logger.error(
            "Registration was refused; correct it as the error describes",
            metadata: [LogKey.cache.rawValue: "\(name)", LogKey.error.rawValue: "\(PeerCacheError.converting(error))"]
        )
    }

    private func attachTierAndRegions(to definition: inout CacheDefinition, name: String, options: CacheOptions) {
        let isPrimaryBackup = definition.strictSupport == nil
        if let tier, isPrimaryBackup, options.tier != false {
            let cacheTier = CacheTier(tier, cache: name, index: definition.index)
            definition.backingStore = cacheTier
            definition.observers = [cacheTier]
        }
        if let regions {
            definition.observers.append(regions)
        }
        let isWrittenInOtherRegions = regions != nil && isPrimaryBackup && options.sendsRemovalsToRegions
        definition.hasLaggingSource = isWrittenInOtherRegions || options.sourceLag != nil
    }

    /// Records which cache a new cache replaces, and which caches it depends on.
    private func recordRelations(of cache: UntypedCache, options: CacheOptions) {
        if let replaced = options.replaces {
            engine.links.add(cache.baseName, replaces: replaced)
        }
        if !options.inputNames.isEmpty {
            engine.dependencies.add(cache.name, dependsOn: engine.dependencies.ownInputs(of: cache.descriptor))
        }
        // A dependent that has listed this cache by its name alone could not know its version.
        guard cache.descriptor.isVersion, !cache.descriptor.types.isHosted else { return }
        for dependent in engine.caches.all where dependent.descriptor.options.inputNames.contains(cache.baseName) {
            engine.dependencies.add(dependent.name, dependsOn: engine.dependencies.ownInputs(of: dependent.descriptor))
            CacheHosting.announce(dependent)
        }
    }

    /// An observer cannot tell whether the members have the same options. A command can, because it runs the set-up of its servers.
    private func warnIfObserverExpectsAudits(of cache: UntypedCache, options: CacheOptions) {
        guard options.audit != .off, cluster.isObserver, configuration.runsServices else { return }
        logger.warning(
            "Cache is not audited on this peer, because an observer owns no keys; register the loader and `audit` on the members",
            metadata: [LogKey.cache.rawValue: "\(cache.name)"]
        )
    }

    /// Makes the placement account for a new cache, and announces the cache if this process has registered it.
    private func updatePlacement(for cache: UntypedCache, types: CacheTypes) {
        if !types.isHosted {
            engine.updater.cachesChanged(isStrict: cache.descriptor.isStrict)
            CacheHosting.announce(cache)
            CacheHosting.announceLinkedCaches(of: cache)
        } else if !cache.descriptor.isStrict, !isPlaced(cache) {
            // Use a task, because announced caches are registered on an event loop, and the event loop must not block.
            cluster.tasks.start { [updater = engine.updater] in updater.cachesChanged(isStrict: false) }
        }
    }

    /// Whether this peer already holds the slots that the cache needs.
    private func isPlaced(_ cache: UntypedCache) -> Bool {
        let copies = cache.descriptor.options.copies
        let others = engine.caches.all.filter { $0 !== cache && $0.descriptor.quorumSizes == nil }
        if others.isEmpty {
            return copies == PlacementUpdater.defaultCopies
        }
        return others.contains { $0.descriptor.options.copies == copies }
    }
}
