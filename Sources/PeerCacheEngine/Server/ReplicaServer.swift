/// Serves the requests that this peer receives as a replica of a key in a primary-backup cache.
final class ReplicaServer: Sendable {
    private let cluster: Cluster
    private let cache: CacheDescriptor
    private let replicator: Replicator
    private let coherence: NearCoherence
    private let observers: [any WriteObserver]
    private let entries: CacheEntries
    private let statistics: CacheStatistics
    private let nearCache: NearEntries
    private let primaryResolver: PrimaryBackupResolver
    private let responder: CacheResponder

    init(definition: CacheDefinition, services: PeerServices, local: LocalLayer, loader: LoaderLayer, responder: CacheResponder) {
        cluster = local.cluster
        cache = local.descriptor
        replicator = services.replicator
        coherence = services.coherence
        observers = definition.observers
        entries = local.entries
        statistics = local.statistics
        nearCache = local.nearCache
        primaryResolver = loader.primaryResolver
        self.responder = responder
    }

    /// Answers a caller that cannot reach the owner. This never loads the key. If this replica may have missed a write, it reports a miss.
    func serveAsReplica(_ request: CacheRequest, allowsExpired: Bool) {
        let isOwnerConnected = isConnectedToOwner(of: request.hash)
        let isPromoted = !allowsExpired && replicator.servesHitsAsPromotedReplica(request.hash, of: cache)
        guard isPromoted || primaryResolver.isLocalReplicaUsable(request.hash), isOwnerConnected else {
            request.reply.send(.absent())
            return
        }
        statistics.counters.add(.served)
        if !responder.respondWithStoredValue(to: request, orExpired: allowsExpired) {
            responder.respondWithMiss(to: request)
        }
    }

    private func isConnectedToOwner(of hash: UInt64) -> Bool {
        guard let owner = cluster.routing.owner(hash) else { return true }
        return cluster.health[owner] != .longDisconnected
    }

    private func isFill(_ content: ContentView) -> Bool {
        guard case .value(_, _, .fill, _) = content else { return false }
        return true
    }

    /// Stores a write that the key's owner has stamped, or an entry that a repair has sent.
    func applyAsReplica(_ request: CacheRequest, _ stamp: Stamp) {
        guard cluster.clock.accepts(stamp) else {
            cluster.counters.add(.clockSkew)
            request.reply.reject(.clockSkew)
            return
        }
        let content = request.message.content
        let result = entries.apply(content, to: request.view, stamp: stamp)
        if !isFill(content) {
            for observer in observers {
                observer.replicated(request.hash)
            }
        }
        let outdated = nearCache.nearInvalidationStamp(request.hash, stamp)
        nearCache.dropNear(request.view, below: outdated, isReplicated: true)
        // This peer may own the key. An owner can receive a newer entry from a repair or from the previous owner.
        if result == .stored || result == .discarded {
            let notified = cache.usesNear ? coherence.changed(request.hash, outdated) : 0
            if cluster.routing.isOwned(request.hash), !nearCache.subscribers.isEmpty {
                nearCache.subscribers.changed(request.hash, outdated, except: notified)
            }
        }
        request.reply.send(.applied(ResponseStatus(result)))
    }

    /// Removes a loadable value after its owner has replaced it with one of another type, which this peer does not store.
    func removeOutdatedValue(of message: IncomingMessage, upTo stamp: Stamp) {
        guard !cache.isStrict, cluster.clock.accepts(stamp) else { return }
        let key = cache.key(Array(message.key))
        _ = key.withView { entries.apply(.tombstone(version: nil), to: $0, stamp: stamp) }
    }
}
