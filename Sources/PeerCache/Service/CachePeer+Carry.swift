internal import PeerCacheEngine
internal import PeerCacheQuorum

/// Gives the strict caches that this peer carries for others their place in the store. See `CacheCarrier`.
extension CachePeer {
    /// Returns `nil` if the store has no room for another cache.
    func makeCarriedCache(beside local: UntypedCache, support: QuorumSupport) -> UntypedCache? {
        let sizes = support.quorumSizes
        guard let index = try? engine.store.register(Self.carriedStoreName(local.name, sizes)) else { return nil }
        let descriptor = local.descriptor
        engine.store.isolateWatermark(of: index, isStrict: true)
        if descriptor.types.isVersioned {
            engine.store.setVersioned(index)
        }
        // Without room for this, the entries keep the default retention.
        try? engine.store.setRetention(descriptor.isReloadable ? .reloadable : .keptUnlessLoaded, of: index)

        var definition = CacheDefinition(
            name: local.name,
            options: CacheOptions(hosting: .strict(sizes), copies: sizes.copies),
            types: .hosted(fingerprint: descriptor.typeFingerprint, isVersioned: descriptor.types.isVersioned),
            secret: descriptor.secret,
            metrics: metrics.cacheMetrics(local.name)
        )
        definition.index = index
        definition.strictSupport = support
        return engine.makeCache(definition)
    }

    /// Returns the name under which the store knows a new cache. A strict cache continues with the entries that this peer has carried for
    /// it, and never with those of a hosted primary-backup cache, which no quorum has written.
    func storeName(ofCache name: String, options: CacheOptions, types: CacheTypes) -> String {
        if let place = sharedPlace(ofCache: name, options: options, types: types) {
            return place
        }
        guard let sizes = options.quorumSizes else { return name }
        let isHosted = types.isHosted || engine.caches[name]?.descriptor.types.isHosted == true
        let isCarried = engine.caches.carriedCache(named: name, with: sizes) != nil
        return isHosted || isCarried ? Self.carriedStoreName(name, sizes) : name
    }

    /// Frees the entries of a replaced cache, if its successor has another place in the store, or could misread their values.
    func releaseEntries(of replaced: UntypedCache, succeededBy cache: UntypedCache) {
        guard replaced.descriptor.failure == nil else { return }
        let store = engine.store
        if replaced.index == cache.index {
            let mayDropValues = cache.descriptor.isReloadable || replaced.descriptor.isReloadable
            if mayDropValues, !cache.descriptor.acceptsFingerprint(types: replaced.descriptor.typeFingerprint) {
                for slot in Slot.all where !store.isEmpty(slot) {
                    store.dropValues(of: [cache.index: .allValues], in: slot, raisesWatermarks: true)
                }
            }
            return
        }
        store.raiseClearWatermark(cache.index, to: store.clearWatermark(replaced.index))
        // A concurrent report could publish a raised clear watermark as a `removeAll` of the shared name.
        CacheCarrier.evictEntries(of: replaced, in: cluster)
    }

    /// The name is hashed, because it may already have the maximum length.
    private static func carriedStoreName(_ name: String, _ sizes: QuorumSizes) -> String {
        "\u{0}carried \(sizes.code) \(publicHash(name))"
    }
}
