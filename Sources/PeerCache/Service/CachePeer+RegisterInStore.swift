internal import PeerCacheEngine
internal import PeerCacheQuorum

/// Checks that this peer can support a new cache's options, and applies them to the store.
extension CachePeer {
    /// Validates the options, registers the cache in the store, and returns its index there.
    func registerInStore(_ name: String, options: CacheOptions, types: CacheTypes, hasLoader: Bool) throws(PeerCacheError) -> CacheIndex {
        try options.validate(cache: name, canLoadOwnKeys: hasLoader || cluster.isObserver)
        if let sizes = options.quorumSizes, !cluster.lifecycle.isAlone {
            // A peer that only hosts the cache follows the settings of those that have registered it.
            if !types.isHosted {
                try checkSettings(for: sizes, cache: name)
            }
            try addVoter(for: sizes, cache: name, isHosted: types.isHosted)
        }
        guard options.tier != true || configuration.tier != nil else {
            throw PeerCacheError(
                .invalidConfiguration,
                "cache \"\(name)\": tier is true, but the peer has no tier; set `tier` in its configuration"
            )
        }
        guard options.acrossRegions != .values || configuration.otherRegions.count <= 1 else {
            throw PeerCacheError(
                .invalidConfiguration,
                "cache \"\(name)\": acrossRegions is .values, but there are \(configuration.otherRegions.count) other regions; "
                    + "values can be replicated to only one, so use .removals"
            )
        }
        do throws(StoreError) {
            let index = try engine.store.register(storeName(ofCache: name, options: options, types: types))
            try engine.store.reserveOverhead(of: index)
            engine.store.isolateWatermark(of: index, isStrict: options.quorumSizes != nil)
            if options.quorumSizes != nil, CacheName.isVersion(name.utf8), engine.caches[name] == nil {
                // This peer may have voted on the version's removals in another place, until it retired the version.
                engine.store.raiseClearWatermark(index, to: engine.caches.storePlaces.lastRetirement)
            }
            if types.isVersioned {
                engine.store.setVersioned(index)
            }
            if options.staleWindow > .zero {
                engine.store.setStaleWindow(index, to: options.staleWindow)
            }
            if let memoryMax = options.memoryMax {
                try engine.store.setQuota(index, memoryMax.bytes)
            }
            return index
        } catch {
            throw PeerCacheError(.invalidConfiguration, "cache \"\(name)\": \(Self.advice(error))")
        }
    }

    private func checkSettings(for sizes: QuorumSizes, cache name: String) throws(PeerCacheError) {
        guard configuration.minimumPeers != nil else {
            throw PeerCacheError(
                .invalidConfiguration,
                "cache \"\(name)\" is strict, and minimumPeers is nil; "
                    + "set \(configuration.settingNames.minimumPeers) to more than half of the peers that you start, so that a "
                    + "partitioned minority cannot form a new cluster"
            )
        }
        guard sizes.sealQuorum(of: sizes.copies) < sizes.copies || configuration.strictResetAfter != nil else {
            throw PeerCacheError(
                .invalidConfiguration,
                "cache \"\(name)\" with copies \(sizes.copies), readFrom \(sizes.readFrom) and ackedBy \(sizes.ackedBy) cannot survive "
                    + "the loss of a peer, and strictResetAfter is nil; set it, or use the quorums of `.strict`"
            )
        }
    }

    private func addVoter(for sizes: QuorumSizes, cache name: String, isHosted: Bool) throws(PeerCacheError) {
        guard voters.knownVotes(of: sizes) == nil else { return }
        guard voters.votes(of: sizes) != nil else {
            throw PeerCacheError(
                .invalidConfiguration,
                "cache \"\(name)\": strict caches already use the maximum of \(VoterDriver.quorumSizesMax) combinations of copies, readFrom "
                    + "and ackedBy; use one of the existing combinations"
            )
        }
        if isHosted {
            // The new voter needs the placement. Use a task, because announced caches are registered on an event loop.
            cluster.tasks.start { [updater = engine.updater] in updater.cachesChanged(isStrict: true) }
        }
    }

    private static func advice(_ error: StoreError) -> String {
        switch error {
        case .tooManyCaches(let max):
            "the limit of \(max) caches has been reached; register one cache for all tenants, and put the tenant into the key, "
                + "or raise `memory`, which allows up to 4,096"
        case .tooManyQuotas(let max):
            "the limit of \(max) caches with a memoryMax has been reached; leave it nil for this cache"
        case .noRoom:
            "\(error); raise `memory`"
        case .limitTooSmall, .invalidShards, .cacheNameTooLong, .noMemory:
            "\(error)"
        }
    }
}
