/// Registers other peers for invalidations when they receive a value that this peer owns, so that they may keep it in their near caches.
final class NearSharing: Sendable {
    private let cache: CacheDescriptor
    private let store: ByteStore
    private let coherence: NearCoherence
    private let replicator: Replicator
    private let entries: CacheEntries

    init(cache: CacheDescriptor, store: ByteStore, coherence: NearCoherence, replicator: Replicator, entries: CacheEntries) {
        self.cache = cache
        self.store = store
        self.coherence = coherence
        self.replicator = replicator
        self.entries = entries
    }

    /// Registers the peer `other` for invalidations, because that peer may keep the value with this stamp in its near cache.
    /// - Returns: The invalidation sequence number for the response, or 0 if the value must not be near-cached.
    private func registerReader(_ hash: UInt64, _ stamp: Stamp, with other: PeerID) -> UInt64 {
        guard cache.usesNear else { return 0 }
        // Register first. If this peer loses the slot after the check below, the reader's next renewal then reports the loss.
        let number = coherence.registerReader(hash, stamp, with: other, nearFor: cache.nearFor)
        guard cache.isStrict || replicator.isServing(hash) else { return 0 }
        return number
    }

    /// Like ``CacheEntries/visitStored(_:upTo:orExpired:withTags:_:)``, but for a response to another peer. `body` also receives the
    /// invalidation sequence number for the response, which is 0 if the value must not be near-cached.
    /// - Parameter reader: The peer to register for invalidations, or `nil` if it does not want a near-cache entry.
    func visitForReader(
        _ key: KeyView,
        upTo limit: Int,
        for reader: PeerID?,
        now: Tick,
        orExpired: Bool = false,
        withTags: Bool = false,
        _ body: (EntryInfo, RawSpan, UInt64) -> Void
    ) -> Bool {
        var registration: (stamp: Stamp, number: UInt64)?
        // Register the reader before reading the value, so that any later write sends the reader an invalidation. No lock covers both
        // steps, so a write can come in between. In that case the stamps differ, and the value must not be near-cached.
        if let reader, let info = entries.storedInfo(key), !info.isTombstone, info.valueBytes <= limit {
            registration = (info.stamp, registerReader(key.hash, info.stamp, with: reader))
        }
        return store.visit(
            cache.id(key.hash),
            key.bytes.bytes,
            now: orExpired ? now : entries.freshnessCutoff(at: now),
            upTo: limit,
            withTags: withTags
        ) { info, value in
            var number: UInt64 = 0
            if let registration, registration.stamp == info.stamp {
                number = registration.number
            }
            body(info, value, number)
        }
    }

    /// Checks whether a read would return the value with this stamp. If so, the reader is registered as it would be for that read.
    func validate(_ key: KeyView, _ stamp: Stamp, for reader: PeerID, _ routing: Routing) -> NearValidation.Verdict {
        guard routing.isOwned(key.hash), replicator.isServing(key.hash) else { return .notServed }
        guard entries.storedInfo(key)?.stamp == stamp else { return .outdated }
        if reader != routing.me {
            let number = registerReader(key.hash, stamp, with: reader)
            guard number != 0 else { return .notServed }
        }
        // Look again, because a write may have preceded the registration. This lookup also skips expired values and removed tags.
        var freshStamp: Stamp?
        _ = entries.visitStored(key, upTo: 0) { info, _ in freshStamp = info.stamp }
        return freshStamp == stamp ? .current : .outdated
    }

    /// Registers a reader for a value that has already been read. The store is not locked, so this returns 0 if the value has changed.
    func share(_ key: HashedKey, _ stamp: Stamp, with other: PeerID) -> UInt64 {
        let number = registerReader(key.hash, stamp, with: other)
        return entries.knownStamp(key) == stamp ? number : 0
    }

    /// Registers a reader for the result of a load. Returns 0 if the result was not stored or has already been replaced.
    func share(_ result: LoadResult, _ key: HashedKey, with other: PeerID) -> UInt64 {
        guard case .value(let loaded) = result, loaded.isCacheable else { return 0 }
        return share(key, loaded.stamp, with: other)
    }
}
