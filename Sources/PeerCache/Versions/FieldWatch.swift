internal import PeerCacheEngine

/// Notices a release that has changed the properties of a cache's values, but not the cache's version.
///
/// It compares this process's ``ValueFields`` with those that other peers announce. The other release's values outlast its instances, so
/// a difference is reported until the cache has been emptied or those values have expired.
final class FieldWatch: Sendable {
    private struct Sighting {
        /// The last peer that has announced the definition.
        let peer: PeerID
        /// The last time at which that peer may have stored a value.
        var lastPresentAt: Stamp
    }

    private static let definitionsPerCacheMax = 4 * WireCache.fieldsMax

    /// The definitions that other peers have announced, by the cache's name. Their order does not matter.
    private let sightings = Lock<[String: [TypeFields: Sighting]]>([:])

    func record(_ announced: WireCache, of cache: UntypedCache, from peer: PeerID) {
        guard !announced.fields.isEmpty, announced.type == cache.descriptor.typeFingerprint else { return }
        let sighting = Sighting(peer: peer, lastPresentAt: cache.cluster.now)
        sightings.withLock { sightings in
            for fields in announced.fields where sightings[cache.name, default: [:]].count < Self.definitionsPerCacheMax {
                sightings[cache.name, default: [:]][fields] = sighting
            }
        }
    }

    /// Returns the base names of the caches that may hold values with other properties than this process's. Call it at every tick.
    func differingCaches(in registry: CacheRegistry) -> [String] {
        var differing: [String] = []
        for name in sightings.withLock({ $0.keys.sorted() }) {
            guard let cache = registry[name] else {
                sightings.withLock { $0[name] = nil }
                continue
            }
            if hasDifference(cache) {
                differing.append(cache.baseName)
            }
        }
        return differing
    }

    private func hasDifference(_ cache: UntypedCache) -> Bool {
        let own = cache.fields.definitions
        let cluster = cache.cluster
        let view = cluster.routing.view
        let now = cluster.now
        let clearedAt = cache.entries.store.clearWatermark(cache.index)
        let options = cache.descriptor.options
        let lifetime = options.ttl.map { TimeSpan($0 + options.staleFor) }

        return sightings.withLock { sightings in
            var remaining: [TypeFields: Sighting] = [:]
            for (fields, var sighting) in sightings[cache.name] ?? [:] where !own.contains(fields) {
                let isPresent = view?.member(sighting.peer)?.status.isPresent == true
                if isPresent {
                    sighting.lastPresentAt = now
                }
                let hasExpired = lifetime.map { now.time - sighting.lastPresentAt.time > $0 } ?? false
                if isPresent || (!hasExpired && clearedAt < sighting.lastPresentAt) {
                    remaining[fields] = sighting
                }
            }
            sightings[cache.name] = remaining.isEmpty ? nil : remaining
            return remaining.keys.contains { other in own.contains { $0.type == other.type } }
        }
    }
}
