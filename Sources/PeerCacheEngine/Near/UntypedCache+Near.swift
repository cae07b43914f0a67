/// Maintains the near cache of this process. Also tracks which other peers have near-cached the keys that this peer owns.
extension UntypedCache {
    // MARK: Local near cache

    /// Returns a token that detects concurrent invalidations, or `nil` if the near cache is off. Take it before a read or write begins.
    package func nearToken(_ hash: UInt64) -> NearStore.Token? {
        usesNear ? near.token(hash: hash, cache: index.value, nowMilliseconds: ClusterClock.coarseMilliseconds) : nil
    }

    /// Whether near-cache entries can outlive `nearFor`. In a strict cache they cannot, because the owner does not see every write.
    package var renewsNearEntries: Bool { usesNear && votes == nil }

    /// Adds an entry to the near cache. Its lifetime counts from the `token`, because the response may have been delayed.
    /// - Parameter ttlMilliseconds: The value's remaining TTL, or `nil` if it does not expire.
    package func keepNear(
        _ object: AnyObject,
        for key: HashedKey,
        bytes: Int,
        stamp: Stamp,
        ttlMilliseconds: UInt64?,
        token: NearStore.Token,
        isWrite: Bool
    ) {
        let lifetime = min(ttlMilliseconds ?? .max, max(nearMilliseconds, renewsNearEntries ? NearCoherence.renewableMilliseconds : 0))
        key.withView { key in
            _ = near.insert(
                object,
                hash: key.hash,
                cache: index.value,
                key: key.bytes,
                encodedBytes: bytes,
                stamp: stamp,
                expires: token.milliseconds + min(nearMilliseconds, lifetime),
                deadline: token.milliseconds + lifetime,
                nowMilliseconds: ClusterClock.coarseMilliseconds,
                token: token,
                isWrite: isWrite
            )
        }
    }

    /// Drops the key's near-cache entry if it is older than `stamp`, and rejects older values from now on. A `nil` stamp drops any entry.
    package func dropNear(_ key: HashedKey, below stamp: Stamp?) {
        if usesNear {
            key.withView { dropNear($0, below: stamp ?? cluster.makeStamp(above: .zero)) }
        }
    }

    package func dropNear(_ key: KeyView, below stamp: Stamp) {
        guard usesNear else { return }
        _ = near.invalidate(hash: key.hash, cache: index.value, key: key.bytes, upTo: stamp)
    }

    /// Returns the stamp for invalidating near-cache entries after a write. Entries with a lower stamp are dropped. This is normally the
    /// write's own stamp. In a versioned cache, however, the replaced entry can have a higher stamp than the write. The eviction watermark
    /// is at least as high as the replaced entry's stamp, so the watermark is used if it is higher.
    package func nearInvalidationStamp(_ hash: UInt64, _ stamp: Stamp) -> Stamp {
        types.isVersioned ? max(stamp, store.watermark(of: BucketIndex(hash: hash))) : stamp
    }

    // MARK: Other peers' near caches

    /// Registers the peer `other` for invalidations, because that peer may keep the value with this stamp in its near cache.
    /// - Returns: The invalidation sequence number for the response, or 0 if the value must not be near-cached.
    private func registerReader(_ hash: UInt64, _ stamp: Stamp, with other: PeerID) -> UInt64 {
        guard usesNear else { return 0 }
        // Register first. If this peer loses the slot after the check below, the reader's next renewal then reports the loss.
        let number = coherence.registerReader(hash, stamp, with: other, nearMilliseconds: nearMilliseconds)
        return votes != nil || replicator.isServing(hash) ? number : 0
    }

    /// Like ``visitStored(_:upTo:orExpired:withTags:_:)``, but for a response to another peer. `body` also receives the invalidation sequence
    /// number for the response, which is 0 if the value must not be near-cached.
    /// - Parameter reader: The peer to register for invalidations, or `nil` if it does not want a near-cache entry.
    package func visitStored(
        _ key: KeyView,
        upTo limit: Int,
        for reader: PeerID?,
        now: Tick,
        orExpired: Bool = false,
        withTags: Bool = false,
        _ body: (EntryInfo, RawSpan, UInt64) -> Void
    ) -> Bool {
        var registration: (stamp: Stamp, near: UInt64)?
        // Register the reader before reading the value, so that any later write sends the reader an invalidation. No lock covers both
        // steps, so a write can come in between. In that case the stamps differ, and the value must not be near-cached.
        if let reader, let info = storedInfo(key), !info.isTombstone, info.valueBytes <= limit {
            registration = (info.stamp, registerReader(key.hash, info.stamp, with: reader))
        }
        return store.visit(
            id(key.hash),
            key.bytes.bytes,
            now: orExpired ? now : freshnessCutoff(at: now),
            upTo: limit,
            withTags: withTags
        ) { info, value in
            body(info, value, registration?.stamp == info.stamp ? registration?.near ?? 0 : 0)
        }
    }

    /// Registers a reader for a value that has already been read. The store is not locked, so this returns 0 if the value has changed.
    func share(_ key: HashedKey, _ stamp: Stamp, with other: PeerID) -> UInt64 {
        let number = registerReader(key.hash, stamp, with: other)
        return knownStamp(key) == stamp ? number : 0
    }

    /// Registers a reader for the result of a load. Returns 0 if the result was not stored or has already been replaced.
    func share(_ result: LoadResult, _ key: HashedKey, with other: PeerID) -> UInt64 {
        guard case .value(let loaded) = result, loaded.isStored else { return 0 }
        return share(key, loaded.stamp, with: other)
    }
}
