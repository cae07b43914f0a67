internal import PeerCacheEngine

extension CachePeer {
    /// Compares all entries that the peers own with the data source, for `PeerCacheTesting`. It skips caches that have no loader on any of
    /// the peers.
    /// - Returns: The number of entries that were compared, and a description of each stale entry.
    package static func findStaleValues(on peers: [CachePeer]) async throws -> (checked: Int, stale: [String]) {
        guard !peers.contains(where: \.cluster.isObserver) else {
            throw PeerCacheError(.invalidConfiguration, "An observer stores no values to check. Use a peer whose role is `.peer`.")
        }
        let caches = peers.flatMap(\.engine.caches.all)
        var checked = 0
        var suspects: [(cache: UntypedCache, key: HashedKey, entry: AuditedEntry, loaded: AuditedEntry)] = []
        for owner in caches {
            guard let source = ([owner] + caches).first(where: { $0.name == owner.name && $0.descriptor.loader != nil }) else { continue }
            for key in owner.entries.store.cachedKeys(of: owner.index, hashes: 0...UInt32.max).map(owner.descriptor.key) {
                guard let entry = await owner.comparer.ownedEntry(key) else { continue }
                checked += 1
                guard let loaded = try await PeerCacheError.converting({ try await source.comparer.readSource(key) }) else { continue }
                if source.comparer.differs(entry, from: loaded) {
                    suspects.append((source, key, entry, loaded))
                }
            }
        }
        // Wait until a value that contains the time in seconds has changed again.
        if !suspects.isEmpty {
            try await ClusterClock.sleep(for: .seconds(1))
        }
        var stale: [String] = []
        for (cache, key, entry, loaded) in suspects {
            guard try await PeerCacheError.converting({ try await cache.comparer.isStale(entry, of: key, earlier: loaded) }) else {
                continue
            }
            stale.append("\(cache.name): \(cache.comparer.describe(key))")
        }
        return (checked, stale.sorted())
    }
}
