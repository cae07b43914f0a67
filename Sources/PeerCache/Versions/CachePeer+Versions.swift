package import PeerCacheEngine

/// Maps the application's names of caches to the versions that this process uses.
extension CachePeer {
    /// Registers a cache under a name that includes its version, if it has one.
    func registerOwnVersion(of baseName: String, options: CacheOptions, types: CacheTypes, loader: ErasedLoader?) -> UntypedCache {
        var types = types
        types.version = options.version?.text(inRelease: configuration.release)
        // An invalid version is left out of the name, so that the validation reports it for the name that the application has chosen.
        let hasVersion = options.version != nil && !baseName.isEmpty && options.obstacleToVersions(ofCache: baseName) == nil
        // Other quorum sizes make another version, because peers that disagree on them reject each other's requests.
        let id = options.quorumSizes.map { publicHash("\($0.code)", seed: types.id) } ?? types.id
        let requestedName = hasVersion ? CacheName.version(id, of: baseName) : baseName
        let name = engine.caches.chooseOwnVersion(requestedName, of: baseName)

        if let existing = engine.caches[name]?.descriptor.types, existing.isDeclared {
            // A lookup names no version. Any other difference is reported as one of the options, not of the types.
            types.version = existing.version
        }
        let cache = register(name, options: options, types: types, loader: loader)
        if cache.descriptor.isReloadable, let replacedName = options.replaces {
            hostIfOnlyInTier(replacedName)
        }
        return cache
    }

    /// Returns the store's name for a cache that takes the place of a retired one, or `nil` if the cache needs a place of its own.
    func sharedPlace(ofCache name: String, options: CacheOptions, types: CacheTypes) -> String? {
        let places = engine.caches.storePlaces
        let kind = StorePlaces.Kind(hasSourceVersions: types.isVersioned, isStrict: options.quorumSizes != nil)
        if CacheName.isVersion(name.utf8) {
            return places.assignPlace(to: name, replacing: options.replaces, kind: kind)
        }
        guard options.quorumSizes == nil else { return nil }
        guard engine.caches[name] == nil else { return places.storeName(of: name) }
        // A removal that is still queued for the retired cache must not reach values that exist only in the cache.
        guard let replacedName = options.replaces, options.kind == .reloadable else { return nil }
        return places.assignPlace(to: name, replacing: replacedName, kind: kind)
    }

    /// Makes a replaced cache known even if its last instance has stopped before this one started. Its retirement then empties it in the
    /// tier, where a rollback would otherwise find values that have missed their invalidations.
    private func hostIfOnlyInTier(_ replacedName: String) {
        guard tier != nil, engine.caches.versions(of: replacedName).isEmpty, engine.caches[replacedName] == nil else { return }
        _ = register(replacedName, options: .reloadableWithoutTTL, types: .hosted(fingerprint: 0, isVersioned: false), loader: nil)
    }

    /// Returns the application's cache that invalidations of a name must reach, and the type of its keys. That is the cache with the name,
    /// or else one that `replaces` links to it.
    package func cache(invalidatedAs name: String) -> (cache: UntypedCache, keyType: any CacheKey.Type)? {
        for baseName in [name] + engine.links.names(linkedTo: name) {
            if let keyType = keyTypes.withLock({ $0[baseName] }), let cache = engine.caches.ownCache(named: baseName) {
                return (cache, keyType)
            }
        }
        return nil
    }
}
