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
    let keyLoader: KeyLoader
    let keyOwner: KeyOwner
    let responder: CacheResponder

    init(
        cluster: Cluster,
        cache: CacheDescriptor,
        store: ByteStore,
        replicator: Replicator,
        writes: WriteTracking,
        backingStore: (any BackingStore)?,
        entries: CacheEntries,
        statistics: CacheStatistics,
        sharing: NearSharing,
        keyLoader: KeyLoader,
        keyOwner: KeyOwner,
        responder: CacheResponder
    ) {
        self.cluster = cluster
        self.cache = cache
        self.store = store
        self.replicator = replicator
        self.writes = writes
        self.backingStore = backingStore
        self.entries = entries
        self.statistics = statistics
        self.sharing = sharing
        self.keyLoader = keyLoader
        self.keyOwner = keyOwner
        self.responder = responder
    }

    func serveGet(_ request: CacheRequest, loadedBy loader: Request.Loader, usesNear: Bool) {
        let reply = request.reply
        let routing = cluster.routing
        let intent = ReadIntent(requestedWith: loader, in: cache)
        let outcome = keyOwner.read(request.hash, routing, intent: intent) {
            responder.respondWithStoredValue(to: request, usesNear: usesNear, refreshes: true, else: .noLoader) ? () : nil
        }
        switch outcome {
        case .refused:
            return reply.send(.notOwner(placement: routing.digest))
        case .takingOver:
            return keyOwner.readFromTakeoverSource(request.key) { [self] found in
                if found != nil {
                    statistics.counters.add(.served)
                }
                reply.send(found.map { .value($0) } ?? cluster.notOwner)
            }
        case .found, .absent, .needsLoad:
            statistics.counters.add(.served)
        }
        if case .found = outcome {
            return
        }
        let key = request.key
        let miss = statistics.missReason(key)
        if case .absent = outcome {
            return reply.send(.noLoader(miss: miss))
        }
        request.callers.joinLoad(key, of: keyLoader, for: reply, intent: intent) { [self] result in
            switch result {
            // The backing store has no value either, but the caller may have a loader.
            case .absent where cache.hasBackingStore && cache.loader == nil && !intent.callerCanLoad:
                reply.send(.noLoader(miss: miss))
            case .value(let loaded) where loaded.isStored && loaded.bytes.readableBytes > WireLimits.chunkBytes:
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
                responder.respond(
                    reply,
                    with: result,
                    nearNumber: usesNear ? sharing.share(result, key, with: reply.connection.peer) : 0,
                    miss: miss
                )
            }
        }
    }
}
