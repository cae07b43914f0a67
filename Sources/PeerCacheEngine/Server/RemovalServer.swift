/// Serves the requests of other peers to empty a cache or to remove tags. The caller's side is ``ClusterRemoval``.
struct RemovalServer: Sendable {
    let cluster: Cluster
    let store: ByteStore
    let caches: CacheRegistry
    let callers: RemoteCallers
    let tagForwarder: TagRemovalForwarder

    /// Requests with more records than this are applied in a task, because they may have to wait for a sweep of the store.
    private static let recordsOnEventLoopMax = 64

    func clear(_ message: IncomingMessage, upTo stamp: Stamp, _ scope: RemovalScope) {
        let reply = message.reply
        let cache = caches[message.cache]
        guard cluster.clock.accepts(stamp) else {
            reply.reject(.clockSkew)
            return
        }
        if scope.confirmsTier {
            confirmClear(in: cache?.owner.backingStore, upTo: stamp, reply)
            return
        }
        guard let recipients = try? WireTagRemovals(message.body).recipients else {
            reply.reject(.malformed)
            return
        }
        let cleared = [cache].compactMap { $0 } + versions(reachedBy: message, scope)
        for cache in cleared {
            cache.bulkRemover.receiveClear(upTo: stamp)
            relay(.all, in: cache, upTo: stamp, scope, reply)
        }
        let readers = cache?.bulkRemover.invalidateReaders(except: recipients)
        let response = acknowledgement(under: scope.placement)
        // Versions share their keys in the tier, so one clear covers them all.
        guard case .ok = response, let cache = cleared.first(where: \.descriptor.hasBackingStore), let store = cache.owner.backingStore
        else {
            reply.send(response, after: readers)
            return
        }
        store.clear(cache.index, upTo: stamp) { reply.send(.ok, after: readers) }
    }

    private func confirmClear(in tier: (any BackingStore)?, upTo stamp: Stamp, _ reply: Reply) {
        guard let tier else {
            reply.send(.ok)
            return
        }
        callers.start(reply) {
            let isConfirmed = await tier.confirmClear(upTo: stamp)
            let response: Response = isConfirmed ? .ok : .timedOut()
            reply.send(response)
        }
    }

    func removeTags(_ message: IncomingMessage, _ scope: RemovalScope) {
        let reply = message.reply
        guard let removals = try? WireTagRemovals(message.body) else {
            reply.reject(.malformed)
            return
        }
        let latest = Stamp(clock: removals.records.map(\.clock).max() ?? .zero, origin: 0)
        guard cluster.clock.accepts(latest) else {
            reply.reject(.clockSkew)
            return
        }
        let cache = caches[message.cache]
        // A request without recipients was forwarded by another peer. Apply it synchronously, so that it precedes later messages.
        guard !removals.recipients.isEmpty else {
            if let cache {
                applyForwarded(removals.records, to: cache)
            }
            reply.send(.ok)
            return
        }
        let versions = versions(reachedBy: message, scope)
        let apply = { @Sendable [self] in
            for version in versions {
                passOn(removals, to: version)
            }
            if let cache {
                cache.bulkRemover.receive(removals.records)
                tagForwarder.forward(removals.records, of: cache.descriptor, except: removals.recipients)
                relay(.tagged(removals.records.map(\.tag)), in: cache, upTo: latest, scope, reply)
            }
            let readers = cache?.bulkRemover.invalidateReaders(except: removals.recipients)
            reply.send(acknowledgement(under: scope.placement), after: readers)
        }
        if removals.records.count > Self.recordsOnEventLoopMax {
            callers.offload(reply.connection, apply)
        } else {
            apply()
        }
    }

    /// Returns the versions to pass a removal on to. Another region names the cache without a version, because it may not know this
    /// region's versions. A caller in this region addresses each version itself.
    private func versions(reachedBy message: IncomingMessage, _ scope: RemovalScope) -> [UntypedCache] {
        guard scope.isFromRegion else { return [] }
        let name = String(decoding: message.cache, as: UTF8.self)
        return caches.versions(of: name).filter(\.descriptor.isVersion)
    }

    /// Applies another region's tag removal to a version.
    private func passOn(_ removals: WireTagRemovals, to version: UntypedCache) {
        version.bulkRemover.receive(removals.records)
        tagForwarder.forward(removals.records, of: version.descriptor, except: removals.recipients)
        version.derivedValues.startRemovingDerivedValues(of: .tags(removals.records.map(\.tag)))
    }

    private func applyForwarded(_ records: [TagRemovalRecord], to cache: UntypedCache) {
        cache.bulkRemover.catchUp(with: records.filter { $0.tag != .wildcard })
        guard let missed = records.first(where: { $0.tag == .wildcard }) else { return }
        for index in caches.indices(sharingNameWith: cache.descriptor) {
            store.removeAllTaggedValues(in: index, through: missed.clock)
        }
        cache.nearCache.near.markPossiblyStale(cache: cache.index.value)
        if cache.descriptor.renewsNearEntries {
            cache.nearCache.coherence.invalidateAll()
        }
    }

    /// Propagates a removal to other regions if the caller is an observer peer. Observers do not connect to other regions themselves.
    ///
    /// If the removal came from another region, this removes the derived values instead. Every member does that, because only the last
    /// member to apply the removal is sure to start after all old inputs are gone.
    private func relay(_ removed: RemovedEntries, in cache: UntypedCache, upTo stamp: Stamp, _ scope: RemovalScope, _ reply: Reply) {
        if scope.isFromRegion {
            cache.derivedValues.startRemovingDerivedValues(of: removed.inputChange)
            return
        }
        guard reply.connection.role == .observer else { return }
        for observer in cache.owner.observers {
            observer.removed(removed, from: cache.descriptor, upTo: stamp, isRelayed: true)
        }
    }

    /// Returns `ok` if this peer has the same placement as the caller, and `notOwner` otherwise. See ``ClusterRemoval``.
    private func acknowledgement(under placement: UInt64) -> Response {
        let digest = cluster.routing.digest
        return RemovalRounds.mayAcknowledge(requested: placement, placement: digest) ? .ok : .notOwner(placement: digest)
    }
}
