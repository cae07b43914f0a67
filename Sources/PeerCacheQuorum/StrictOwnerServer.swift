internal import PeerCacheEngine

/// Serves the requests for a strict cache that need no quorum. These load a key at its owner after a quorum miss, or fetch a value that is
/// too large for a transfer batch. ``VoterServer`` serves the quorum requests.
enum StrictOwnerServer {
    static func serve(_ request: CacheRequest) {
        switch request.message.request {
        case .get(let loader, let known, _):
            let intent = ReadIntent(request, loadedBy: loader)
            load(request, intent: intent.knowing(known))
        case .refresh(let stamp):
            refresh(request, above: stamp)
        case .getFromReplica(let allowsExpired), .fetch(let allowsExpired, _, _):
            let responder = request.cache.responder
            let hasResponded = responder.respondWithStoredValue(to: request, orExpired: allowsExpired)
            if !hasResponded {
                responder.respondWithMiss(to: request)
            }
        case .getMany:
            request.reply.reject(.unsupported)
        default:
            request.reply.reject(.incompatible)
        }
    }

    private static func load(_ request: CacheRequest, intent: ReadIntent) {
        let cache = request.cache
        let reply = request.reply
        if let refusal = refusal(toLoad: request, intent: intent) {
            reply.send(refusal)
            return
        }

        cache.statistics.counters.add(.served)
        let key = request.key
        let miss = cache.statistics.missReason(key)
        request.callers.joinLoad(key, of: cache.keyLoader, for: reply, intent: intent) { result in
            cache.responder.respond(reply, with: result, miss: miss)
        }
    }

    private static func refresh(_ request: CacheRequest, above stamp: Stamp) {
        if let refusal = refusal(toLoad: request, intent: .get.knowing(stamp)) {
            request.reply.send(refusal)
            return
        }
        request.cache.keyLoader.refresh(request.key, above: stamp)
    }

    /// Returns the response that refuses a load, or `nil` if the load may run. This peer must own the key, a loader must exist here or at
    /// the caller, and the caller's stamp must not be too far in the future.
    private static func refusal(toLoad request: CacheRequest, intent: ReadIntent) -> Response? {
        let cache = request.cache
        let routing = cache.cluster.routing
        guard routing.isOwned(request.hash) else {
            return .notOwner(placement: routing.digest)
        }
        guard intent.canLoad(in: cache.descriptor) else {
            return .noLoader(miss: cache.statistics.missReason(request.key))
        }
        guard cache.cluster.clock.accepts(intent.known) else {
            return .rejected(.clockSkew)
        }
        return nil
    }
}
