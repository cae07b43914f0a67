internal import PeerCacheEngine

extension CachePeer {
    /// The wait before the second comparison. A value that contains the time in seconds has changed again by then.
    private static let recheckDelay = Duration.seconds(1)

    /// A cached entry that differed from the data source when it was first compared.
    private struct SuspectEntry {
        /// The cache whose loader has read the data source.
        let source: UntypedCache
        let key: HashedKey
        let entry: AuditedEntry
        let loaded: AuditedEntry
    }

    /// Compares all entries that the peers own with the data source, for `PeerCacheTesting`. It skips caches that have no loader on any of
    /// the peers.
    /// - Returns: The number of entries that were compared, and a description of each stale entry.
    package static func findStaleValues(on peers: [CachePeer]) async throws -> (checked: Int, stale: [String]) {
        guard !peers.contains(where: \.cluster.isObserver) else {
            throw PeerCacheError(.invalidConfiguration, "An observer stores no values to check. Use a peer whose role is `.peer`.")
        }
        let caches = peers.flatMap(\.engine.caches.all)
        var checked = 0
        var suspects: [SuspectEntry] = []
        for owner in caches {
            // Prefer the owner's own loader.
            let candidates = [owner] + caches
            guard let source = candidates.first(where: { $0.name == owner.name && $0.descriptor.hasLoader }) else { continue }

            let keys = owner.entries.store.cachedKeys(of: owner.index, hashes: 0...UInt32.max).map(owner.descriptor.key)
            for key in keys {
                guard let entry = await owner.comparer.ownedEntry(key) else { continue }
                checked += 1
                let loaded = try await PeerCacheError.converting { try await source.comparer.readSource(key) }
                if let loaded, source.comparer.differs(entry, from: loaded) {
                    suspects.append(SuspectEntry(source: source, key: key, entry: entry, loaded: loaded))
                }
            }
        }
        return (checked, try await describeStaleEntries(among: suspects))
    }

    /// Compares the entries with the data source again, and returns sorted descriptions of those that are stale.
    private static func describeStaleEntries(among suspects: [SuspectEntry]) async throws -> [String] {
        guard !suspects.isEmpty else { return [] }
        try await ClusterClock.sleep(for: recheckDelay)

        var stale: [String] = []
        for suspect in suspects {
            let comparer = suspect.source.comparer
            let isStale = try await PeerCacheError.converting {
                try await comparer.isStale(suspect.entry, of: suspect.key, earlier: suspect.loaded)
            }
            if isStale {
                stale.append("\(suspect.source.name): \(comparer.describe(suspect.key))")
            }
        }
        return stale.sorted()
    }
}
