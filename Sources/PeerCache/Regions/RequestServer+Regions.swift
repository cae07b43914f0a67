internal import PeerCacheCore
internal import PeerCacheNearCache
internal import PeerCacheProtocol
internal import PeerCacheStore
internal import PeerCacheTransport

/// What other regions ask, and what members of this one leave to be told there.
extension RequestServer {
    /// A key was written in another region: what is held here goes, unless it is the same value. Where nothing is held, loads under way must not store
    /// what they have read before. In caches whose values follow, the next request brings the value, or asks whether it may.
    func outdate(_ request: CacheRequest) {
        let cache = request.cache, key = request.key, reply = request.reply, digest = request.wire.digest
        guard cache.crossesRegions else { return reply.send(.ok) }
        guard peer.admitRequest(for: key.hash, peer.table.routing) else {
            return reply.refuse(.notOwner, digest: peer.table.routing.digest)
        }
        let seen = request.wire.guardStamp, content = Content(request.wire), wasWritten = mayHaveWritten(key, of: cache)
        if seen == .zero {
            if digest != 0, cache.held(key)?.digest == digest { return answer(reply, cache, key, at: cache.guardStamp(key), wasWritten) }
        } else {
            guard cache.guardStamp(key) == seen else { return reply.refuse(.overtaken) }
            if content.isRemoval || wasWritten { return answer(reply, cache, key, at: seen, wasWritten) }
        }
        start(reply) {
            var write = KeyOwner.Write(content: .tombstone(), isFromRegion: true)
            if seen > .zero { (write.content, write.look) = (content, Look(found: nil, guardStamp: seen)) }
            let stored = try? await cache.owner.write(write, to: key)
            guard let stored else { return reply.send(.timedOut) }
            switch stored.status {
            case .notOwner: reply.refuse(.notOwner, digest: self.peer.table.routing.digest)
            case .overtaken: reply.refuse(.overtaken)
            case .timedOut: reply.refuse(.timedOut)
            default: self.answer(reply, cache, key, at: stored.stamp, wasWritten)
            }
        }
    }

    private func mayHaveWritten(_ key: HashedKey, of cache: UntypedCache) -> Bool {
        cache.spreadsValues && peer.regions?.mayTell(of: cache, key) == true
    }

    /// - Parameter wasWritten: before the request was carried out.
    private func answer(_ reply: Reply, _ cache: UntypedCache, _ key: HashedKey, at stamp: Stamp, _ wasWritten: Bool) {
        guard cache.spreadsValues else { return reply.send(.ok) }
        reply.send(.ok, stamp: stamp, isUnsure: wasWritten || mayHaveWritten(key, of: cache))
    }

    func outdateBuckets(_ request: WireRequest, _ reply: Reply) {
        guard let buckets = BucketSet(request.value) else { return reply.refuse(.malformed) }
        let placement = request.placement, now = peer.table.routing.digest
        guard placement == now else { return reply.refuse(.notOwner, digest: now) }
        start(reply) {
            await self.peer.drop(buckets)
            // Whoever joined under another placement may have fetched them before.
            let digest = self.peer.table.routing.digest
            if placement == digest { reply.send(.ok) } else { reply.refuse(.notOwner, digest: digest) }
        }
    }

    /// A member that leaves could not tell another region everything.
    func owe(_ request: WireRequest, _ reply: Reply) {
        guard let buckets = BucketSet(request.value) else { return reply.refuse(.malformed) }
        let name = String(decoding: request.cache, as: UTF8.self)
        peer.regions?.links.first { $0.name == name }?.owe(buckets, peer)
        reply.send(.ok)
    }
}

extension LocalPeer {
    /// Drops what is held of these buckets. Near copies of all keys go, and what the tier has of all caches: it does not know buckets.
    fileprivate func drop(_ buckets: BucketSet) async {
        let stamp = mint(above: .zero), now = clock.tick(), caches = cachesByIndex
        for bucket in buckets.buckets {
            store.dropOutdated(bucket, now: now) { caches[$0]?.crossesRegions == true ? stamp : .zero }
        }
        near.removeAll()
        coherence.changedEverything()
        for cache in caches.values where cache.crossesRegions { await cache.clearTier(upTo: stamp) }  // each by itself
    }
}

extension KeyOwner {
    /// What a load brings soon after a removal may be older: the database that it asked may not have heard of the write yet, least of all of one in
    /// another region. So it is loaded again when it must have.
    func limited(_ content: Content, of key: HashedKey, _ lease: Stamp) -> Content {
        guard cache.crossesRegions else { return content }
        var removed = peer.store.cacheFloor(cache.index)
        if let info = key.withView(cache.heldInfo), info.isTombstone, !info.isAbsence { removed = max(removed, info.stamp) }
        guard removed > .zero else { return content }
        let end = removed.milliseconds + UInt64(options.sourceLag.millisecondsRoundedUp)
        guard end > lease.milliseconds else { return content }
        let left = Duration(milliseconds: end - lease.milliseconds)
        return switch content {
        case .value(let bytes, let ttl, let isFill, let tags): .value(bytes, ttl: min(ttl ?? left, left), isFill: isFill, tags: tags)
        case .absence(let ttl): .absence(ttl: min(ttl, left))
        case .tombstone: content
        }
    }
}
