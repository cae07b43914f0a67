/// Serves the requests of other peers for the keys that this peer owns in a primary-backup cache. It passes them to the ``KeyOwner`` and
/// the ``KeyLoader``, and turns their results into responses.
final class OwnerServer: Sendable {
    let cluster: Cluster
    let cache: CacheDescriptor
    let store: ByteStore
    let replicator: Replicator
    let writes: WriteTracking
    let backingStore: (any BackingStore)?
    let entries: CacheEntries
    let statistics: CacheStatistics
    let sharing: NearSharing
    let subscribers: ReplicaSubscribers
    let keyLoader: KeyLoader
    let keyOwner: KeyOwner
    let responder: CacheResponder

    init(
        definition: CacheDefinition,
        services: PeerServices,
        local: LocalLayer,
        loader: LoaderLayer,
        keyOwner: KeyOwner,
        responder: CacheResponder
    ) {
        cluster = local.cluster
        cache = local.descriptor
        store = services.store
        replicator = services.replicator
        writes = services.writes
        backingStore = definition.backingStore
        entries = local.entries
        statistics = local.statistics
        sharing = local.sharing
        subscribers = local.nearCache.subscribers
        keyLoader = loader.keyLoader
        self.keyOwner = keyOwner
        self.responder = responder
    }

    func serveGet(_ request: CacheRequest, loadedBy loader: Request.Loader, known: Stamp, usesNear: Bool) {
        let outcome = keyOwner.read(request.hash, cluster.routing, callerCanLoad: loader != .owner) { () -> Void? in
            let hasResponded = responder.respondWithStoredValue(to: request, usesNear: usesNear, refreshes: true, else: .noLoader)
            return hasResponded ? () : nil
        }
        switch outcome {
        case .refused:
            serveHit(request) { [replicator, hash = request.hash] in replicator.servesHitsAsPreviousOwner(hash) }
        case .takingOver:
            serveFromTakeoverSource(request.key, request.reply)
        case .found:
            statistics.counters.add(.served)
        case .absent:
            statistics.counters.add(.served)
            request.reply.send(.noLoader(miss: statistics.missReason(request.key)), after: subscribers.settle(request.hash))
        case .needsLoad:
            statistics.counters.add(.served)
            serveLoad(request, loadedBy: loader, known: known, usesNear: usesNear)
        }
    }

    /// Serves a read that the slot's new owner has forwarded. This peer may not have adopted the new placement yet.
    func serveSuccessor(_ request: CacheRequest) {
        serveHit(request) { [replicator, hash = request.hash] in replicator.isServing(hash) || replicator.isUnfenced(hash) }
    }

    /// Sends a small stored value that must not be near-cached, or else refuses the request.
    /// - Parameter isCurrent: Returns whether the slot's values are current. It is called before and after the lookup.
    private func serveHit(_ request: CacheRequest, if isCurrent: @escaping @Sendable () -> Bool) {
        guard isCurrent(), responder.respondWithStoredValue(to: request, onlyIfSmall: true, if: isCurrent) else {
            request.reply.send(replicator.notOwner(of: request.hash))
            return
        }
        statistics.counters.add(.served)
    }

    private func serveFromTakeoverSource(_ key: HashedKey, _ reply: Reply) {
        keyOwner.readFromTakeoverSource(key) { [self] found in
            if let found {
                statistics.counters.add(.served)
                reply.send(.value(found))
            } else {
                reply.send(replicator.notOwner(of: key.hash))
            }
        }
    }

    /// Joins the load of a key that is not stored, and responds with its result.
    private func serveLoad(_ request: CacheRequest, loadedBy loader: Request.Loader, known: Stamp, usesNear: Bool) {
        // The load's stamp will exceed `known`, so a stamp from the far future must not count.
        let intent = ReadIntent(request, loadedBy: loader).knowing(cluster.clock.accepts(known) ? known : .zero)
        let reply = request.reply
        let key = request.key
        let miss = statistics.missReason(key)
        request.callers.joinLoad(key, of: keyLoader, for: reply, intent: intent) { [self] result in
            switch result {
            case .notServing:
                reply.send(cluster.notOwner(because: keyOwner.missRefusalReason(for: key)))
            // The caller loads the key without a lease, so its read does not count as refused.
            case .refused where loader != .owner:
                reply.reject(.overloaded)
            // The backing store has no value either, but the caller may have a loader.
            case .absent where cache.hasBackingStore && !cache.hasLoader && !intent.callerCanLoad:
                reply.send(.noLoader(miss: miss), after: subscribers.settle(key.hash))
            case .value(let loaded) where loaded.isCacheable && loaded.bytes.readableBytes > WireLimits.chunkBytes:
                responder.respondWithLargeValue(
                    key,
                    byteCount: loaded.bytes.readableBytes,
                    reply,
                    usesNear: usesNear,
                    orExpired: loaded.isExpired,
                    miss: miss,
                    else: .noLoader
                )
            default:
                let nearNumber = usesNear ? sharing.share(result, key, with: reply.connection.peer) : 0
                reply.respond(after: subscribers.settle(key.hash)) { [responder] in
                    responder.respond(reply, with: result, nearNumber: nearNumber, miss: miss)
                }
            }
        }
    }
}
