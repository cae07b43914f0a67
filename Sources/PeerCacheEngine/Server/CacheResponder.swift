/// Sends stored values and the results of loads to other peers. Primary-backup and strict caches share it.
package final class CacheResponder: Sendable {
    private let cluster: Cluster
    private let replicator: Replicator
    private let entries: CacheEntries
    private let statistics: CacheStatistics
    private let sharing: NearSharing
    private let subscribers: ReplicaSubscribers
    private let resolver: any MissResolver
    private let keyLoader: KeyLoader

    init(services: PeerServices, local: LocalLayer, loader: LoaderLayer) {
        cluster = local.cluster
        replicator = services.replicator
        entries = local.entries
        statistics = local.statistics
        sharing = local.sharing
        subscribers = local.nearCache.subscribers
        resolver = loader.resolver
        keyLoader = loader.keyLoader
    }

    /// Responds with the stored value. Returns `false` without responding if there is no value or `isStillValid` returns `false`.
    /// - Parameters:
    ///   - usesNear: Whether the caller keeps a near-cache entry, and must therefore be registered for invalidations.
    ///   - onlyIfSmall: Whether to ignore a value that is large enough to be sent in chunks.
    ///   - refreshes: Whether to refresh the value if it is due.
    ///   - missStatus: The status to send if a large value is gone or invalid by the time it is copied, which happens after this returns.
    package func respondWithStoredValue(
        to request: CacheRequest,
        usesNear: Bool = false,
        orExpired: Bool = false,
        onlyIfSmall: Bool = false,
        refreshes: Bool = false,
        else missStatus: ResponseStatus = .absent,
        if isStillValid: @escaping @Sendable () -> Bool = { true }
    ) -> Bool {
        let reply = request.reply
        var isAnswered = false
        var largeByteCount = 0
        var refreshStamp: Stamp?
        var unsettledValue: FoundValue?
        let reader = usesNear ? reply.connection.peer : nil
        let now = cluster.clock.tick()
        _ = sharing.visitForReader(request.view, upTo: WireLimits.chunkBytes, for: reader, now: now, orExpired: orExpired, withTags: true) {
            info,
            content,
            nearNumber in
            guard isStillValid() else { return }
            isAnswered = true
            if refreshes, keyLoader.isRefreshDue(request.hash, info) {
                refreshStamp = info.stamp
            }
            // The store withholds a value that exceeds the limit. Such a value is sent separately below.
            guard content.byteCount == info.valueBytes + info.tagBytes else {
                largeByteCount = info.valueBytes
                return
            }
            content.withUnsafeBytes { bytes in
                let (tags, value) = info.split(bytes)
                guard subscribers.isSettled(request.hash) else {
                    unsettledValue = entries.makeFoundValue(ByteBuffer(bytes: value), tags: ValueTags(tags) ?? .empty, info: info)
                    return
                }
                reply.send(
                    borrowed: value,
                    tags: tags,
                    stamp: info.stamp,
                    ttl: entries.timeLeft(info),
                    nearNumber: nearNumber
                )
            }
        }
        if let unsettledValue {
            reply.send(.value(unsettledValue), after: subscribers.settle(request.hash))
        }
        if let refreshStamp {
            keyLoader.refresh(request.key, above: refreshStamp)
        }
        guard largeByteCount > 0 else { return isAnswered }
        if onlyIfSmall {
            return false
        }
        respondWithLargeValue(
            request.key,
            byteCount: largeByteCount,
            reply,
            usesNear: usesNear,
            orExpired: orExpired,
            else: missStatus,
            if: isStillValid
        )
        return true
    }

    /// Responds with a miss and the key's latest known stamp. Rejects the request if that stamp is lost because the slot was released.
    package func respondWithMiss(to request: CacheRequest) {
        let reply = request.reply
        guard resolver.hasSlot(request.hash) else {
            reply.reject(.notReplica)
            return
        }
        reply.send(.absent(known: entries.latestKnownStamp(request.view), ttl: entries.cachedAbsenceTTL(request.key)))
    }

    /// Answers with a large stored value. The value is copied off the event loop, and only when the connection has room for it.
    func respondWithLargeValue(
        _ key: HashedKey,
        byteCount: Int,
        _ reply: Reply,
        usesNear: Bool,
        orExpired: Bool = false,
        miss: WireMiss? = nil,
        else missStatus: ResponseStatus,
        if isStillValid: @escaping @Sendable () -> Bool = { true }
    ) {
        reply.connection.reserve(for: byteCount, request: reply.id, isRetainedByQueue: false) { [self] in
            let respond: @Sendable () -> Void = { [self] in
                guard let found = entries.storedLargeValue(key, byteCount: byteCount, orExpired: orExpired), isStillValid() else {
                    reply.send(lateMiss(of: key, status: missStatus), after: subscribers.settle(key.hash))
                    reply.connection.releaseReservation(bytes: byteCount)
                    return
                }
                let nearNumber = usesNear ? sharing.share(key, found.stamp, with: reply.connection.peer) : 0
                let response = Response.value(found, nearNumber: nearNumber, miss: miss)
                // The reservation lasts until the key is settled, so that the waiting values count towards the connection's limit.
                let send: @Sendable (PendingReaders.Outcome) -> Void = { outcome in
                    reply.send(outcome == .interrupted ? .timedOut() : response, hasRoom: found.bytes.readableBytes <= byteCount)
                    reply.connection.releaseReservation(bytes: byteCount)
                }
                if let replicas = subscribers.settle(key.hash) {
                    replicas.whenFinished(send)
                } else {
                    send(.complete)
                }
            }
            let task = cluster.tasks.start(respond)
            if task == nil {
                respond()
            }
        }
    }

    /// Returns the response to a request whose large value disappeared before it could be copied.
    private func lateMiss(of key: HashedKey, status: ResponseStatus) -> Response {
        // `noLoader` tells the caller that the key is certainly absent, so send it only if this peer still serves the slot.
        if status == .noLoader, !replicator.isServing(key.hash) {
            return replicator.notOwner(of: key.hash)
        }
        return status == .absent ? .absent(known: entries.knownStamp(key)) : .rejected(status)
    }

    package func respond(_ reply: Reply, with result: LoadResult, nearNumber: UInt64 = 0, miss: WireMiss? = nil) {
        switch result {
        case .value(let loaded) where loaded.bytes.readableBytes <= reply.connection.limits.valueBytesMax:
            reply.send(.value(loaded, nearNumber: nearNumber, miss: miss))
        case .value, .tooLarge:
            reply.reject(.valueTooLarge)
        case .absent(let ttl):
            reply.send(.absent(miss: miss, ttl: ttl))
        case .lease(let lease):
            reply.send(.load(lease: lease.number, replacing: lease.old, miss: miss))
        case .notServing:
            reply.send(cluster.notOwner)
        case .refused:
            statistics.counters.add(.loadsRefused)
            reply.reject(.overloaded)
        case .failed(let error):
            reply.send(Response(loadError: error))
        }
    }
}
