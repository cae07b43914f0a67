package import PeerCacheEngine

/// Serves invalidations from other regions. It also takes over the unsent invalidations of a member that is leaving this region.
package struct RegionServer: Plugin {
    let cluster: Cluster
    let caches: CacheRegistry
    let callers: RemoteCallers
    private let store: ByteStore
    private let coherence: NearCoherence
    /// The sending side, or `nil` if this peer does not send to other regions. Requests from other regions are served in either case.
    private let regions: Regions?

    package init(
        cluster: Cluster,
        caches: CacheRegistry,
        callers: RemoteCallers,
        store: ByteStore,
        coherence: NearCoherence,
        regions: Regions?
    ) {
        self.cluster = cluster
        self.caches = caches
        self.callers = callers
        self.store = store
        self.coherence = coherence
        self.regions = regions
    }

    package func handleRequest(_ message: IncomingMessage) -> Bool {
        switch message.request {
        case .invalidateFromRegion(let digest, let seen):
            let versions = versions(reachedBy: message)
            if !versions.isEmpty {
                invalidate(Array(message.key), inVersions: versions, message.reply)
            } else if let request = callers.accept(message, isForOwner: false) {
                invalidate(request, keeping: digest, seen: seen)
            }
        case .invalidateBuckets(let placement):
            invalidateBuckets(message, under: placement)
        case .handOffDirtyBuckets:
            acceptDirtyBuckets(message)
        default:
            return false
        }
        return true
    }

    /// Removes a key that was written in another region, unless the local value is identical. Even a missing key gets a tombstone, so that
    /// a load in progress cannot store old data.
    /// - Parameter seen: Zero in the first request. A follow-up request passes the stamp from this peer's earlier response, in order to
    ///   store the new value or check again for a conflict.
    private func invalidate(_ request: CacheRequest, keeping valueDigest: UInt64, seen: Stamp) {
        let cache = request.cache
        let key = request.key
        let reply = request.reply
        guard crossesRegions(cache.descriptor) else {
            reply.send(.ok)
            return
        }
        guard cache.owner.replicator.admitRequest(for: key.hash, cluster.routing) else {
            reply.send(cluster.notOwner)
            return
        }

        let content = Content(request.message.content)
        let wasWritten = mayHaveWritten(key, of: cache)
        if seen == .zero {
            // Keep a value that is identical to the sender's. A digest of zero means that the sender has no value.
            if valueDigest != 0, let kept = cache.entries.storedValue(key), digest(of: kept) == valueDigest {
                let stamp = kept.stamp
                callers.start(reply) { await keep(key, of: cache, at: stamp, reply: reply, wasWritten: wasWritten) }
                return
            }
        } else {
            guard cache.entries.knownStamp(key) == seen else {
                reply.reject(.conflict)
                return
            }
            // Store nothing if the request only checks for a conflict, or if this region may have a competing write.
            if content.isRemoval || wasWritten {
                reply.send(acknowledgement(cache, key, at: seen, wasWritten: wasWritten))
                return
            }
        }

        callers.start(reply) {
            var write = KeyOwner.Write(content: .tombstone())
            write.staysInRegion = true
            if seen > .zero {
                write.content = content
                write.versionedValue = VersionedValue(found: nil, latestKnownStamp: seen)
            }
            reply.send(await apply(write, to: key, of: cache, wasWritten: wasWritten))
        }
    }

    /// Acknowledges an invalidation that leaves the local value in place. The replicas may still have an older value.
    private func keep(_ key: HashedKey, of cache: UntypedCache, at stamp: Stamp, reply: Reply, wasWritten: Bool) async {
        // A reloadable cache keeps no removal history, and its value can share the clock of an older one (see `Amendment`).
        let limit: Stamp = cache.descriptor.isReloadable ? stamp.predecessor : stamp.replay
        guard await cache.owner.removeAtReplicas(key, through: limit) else {
            reply.send(.timedOut())
            return
        }
        reply.send(acknowledgement(cache, key, at: stamp, wasWritten: wasWritten))
    }

    func apply(_ write: KeyOwner.Write, to key: HashedKey, of cache: UntypedCache, wasWritten: Bool) async -> Response {
        let stored = try? await cache.owner.write(write, to: key)
        cache.derivedValues.startRemovingDerivedValues(of: .keys([key.hash]))
        guard let stored else { return .timedOut() }
        // The old value has already been removed. Waiting for room would hold up the other region's invalidations.
        if stored.exceededLimit != nil {
            cache.entries.store.recordLoss(of: cache.descriptor.id(key.hash))
            return acknowledgement(cache, key, at: write.versionedValue?.latestKnownStamp ?? .zero, wasWritten: wasWritten)
        }
        switch stored.status {
        case .notOwner:
            return cluster.notOwner
        case .conflict:
            return .rejected(.conflict)
        // The sender keeps no journal, so it must retry until a replica has the removal too.
        case .ok where write.content.isRemoval && !stored.isReplicated:
            guard await cache.owner.removeAtReplicas(key, through: stored.stamp) else { return .timedOut() }
            return acknowledgement(cache, key, at: stored.stamp, wasWritten: wasWritten)
        default:
            return acknowledgement(cache, key, at: stored.stamp, wasWritten: wasWritten)
        }
    }

    private func mayHaveWritten(_ key: HashedKey, of cache: UntypedCache) -> Bool {
        cache.descriptor.options.sendsValuesToRegions && regions?.hasUnsentWrite(of: cache.descriptor, key) == true
    }

    /// - Parameter wasWritten: Whether this region may have had an unsent write of the key when the request arrived.
    private func acknowledgement(_ cache: UntypedCache, _ key: HashedKey, at stamp: Stamp, wasWritten: Bool) -> Response {
        guard cache.descriptor.options.sendsValuesToRegions else { return .ok }
        return .invalidated(known: stamp, mayConflict: wasWritten || mayHaveWritten(key, of: cache))
    }

    private func invalidateBuckets(_ request: IncomingMessage, under placement: UInt64) {
        let reply = request.reply
        guard let buckets = BucketSet(request.body) else {
            reply.reject(.malformed)
            return
        }
        let current = cluster.routing.digest
        guard placement == current else {
            reply.send(.notOwner(placement: current))
            return
        }

        callers.start(reply) {
            await drop(buckets)
            // Check the placement again. If it has changed, a new member may have fetched these buckets before they were dropped.
            let digest = self.cluster.routing.digest
            if placement == digest {
                reply.send(.ok)
            } else {
                reply.send(.notOwner(placement: digest))
            }
        }
    }

    /// Takes over the buckets that a leaving member could not invalidate in another region.
    private func acceptDirtyBuckets(_ request: IncomingMessage) {
        let reply = request.reply
        guard let buckets = BucketSet(request.body) else {
            reply.reject(.malformed)
            return
        }
        let name = String(decoding: request.cache, as: UTF8.self)
        let link = regions?.links.first { $0.name == name }
        link?.markDirty(buckets)
        reply.send(.ok)
    }

    /// Drops the entries in these buckets. The near caches and the tier are cleared entirely, because they are not organized by bucket.
    private func drop(_ buckets: BucketSet) async {
        let stamp = cluster.makeStamp(above: .zero)
        let now = cluster.clock.tick()
        let caches = caches.byIndex
        let affected = caches.filter { crossesRegions($0.value.descriptor) }
        let reloadable = affected.filter { $0.value.descriptor.isReloadable }
        let cacheOnly = affected.filter { reloadable[$0.key] == nil }
        for bucket in buckets.buckets {
            store.dropStaleEntries(bucket, now: now) { reloadable[$0] == nil ? Stamp.zero : stamp }
            removeValues(in: bucket, of: cacheOnly, below: stamp)
        }
        // The sender's buckets do not say where a version keeps the same keys.
        for cache in affected.values where cache.descriptor.isVersion {
            cache.bulkRemover.clearLocally(upTo: stamp)
        }
        coherence.near.removeAll()
        coherence.invalidateAll()
        for cache in affected.values {  // The order does not matter.
            await cache.bulkRemover.clearBackingStore(upTo: stamp)
            cache.derivedValues.startRemovingDerivedValues(of: .all)
        }
    }

    /// Replaces values with tombstones. A minority keeps its cache-only values and can touch them, so a merge would bring them back if
    /// their keys had no entry here.
    private func removeValues(in bucket: BucketIndex, of caches: [CacheIndex: UntypedCache], below limit: Stamp) {
        guard !caches.isEmpty else { return }
        var values: [(cache: UntypedCache, key: [UInt8], stamp: Stamp)] = []
        _ = store.readBucket(bucket, now: cluster.clock.tick(), withExpired: true, valueBytesMax: { 0 }) { id, key, info, _ in
            guard info.kind != .removal, info.stamp < limit, let cache = caches[id.cache] else { return }
            values.append((cache, Array(key), info.stamp))
        }
        for (cache, key, stamp) in values {
            _ = cache.descriptor.key(key).withView { cache.entries.apply(.tombstone(version: nil), to: $0, stamp: stamp.successor) }
        }
    }
}
