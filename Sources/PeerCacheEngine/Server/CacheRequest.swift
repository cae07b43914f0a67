/// Another peer's request for one cache, with helpers that respond to it from the local store.
///
/// Its bytes are borrowed until the handler returns. ``key`` and ``reply`` may be kept.
package struct CacheRequest {
    package let message: IncomingMessage
    package let cache: UntypedCache
    package let callers: RemoteCallers
    package let hash: UInt64

    package init(_ message: IncomingMessage, cache: UntypedCache, callers: RemoteCallers) {
        self.message = message
        self.cache = cache
        self.callers = callers
        hash = cache.secret.hash(message.key)
    }

    package var view: KeyView { KeyView(bytes: message.key, hash: hash) }
    package var key: HashedKey { HashedKey(bytes: Array(message.key), hash: hash) }
    package var reply: Reply { message.reply }

    /// Responds with the stored value. Returns `false` without responding if there is no value or `isStillValid` returns `false`.
    /// - Parameters:
    ///   - usesNear: Whether the caller keeps a near-cache entry, and must therefore be registered for invalidations.
    ///   - onlyIfSmall: Whether to ignore a value that is large enough to be sent in chunks.
    ///   - refreshes: Whether to refresh the value if it is due.
    ///   - missStatus: The status to send if a large value is gone or invalid by the time it is copied, which happens after this returns.
    package func respondWithStoredValue(
        usesNear: Bool = false,
        orExpired: Bool = false,
        onlyIfSmall: Bool = false,
        refreshes: Bool = false,
        else missStatus: ResponseStatus = .absent,
        if isStillValid: @escaping @Sendable () -> Bool = { true }
    ) -> Bool {
        var isAnswered = false
        var largeBytes = 0
        var refreshStamp: Stamp?
        let reader = usesNear ? reply.connection.peer : nil
        let now = cache.cluster.clock.tick()
        _ = cache.visitStored(view, upTo: WireLimits.chunkBytes, for: reader, now: now, orExpired: orExpired, withTags: true) {
            info,
            content,
            near in
            guard isStillValid() else { return }
            isAnswered = true
            if refreshes, cache.isRefreshDue(hash, info) {
                refreshStamp = info.stamp
            }
            guard content.byteCount == info.valueBytes + info.tagBytes else {
                largeBytes = info.valueBytes
                return
            }
            content.withUnsafeBytes { bytes in
                let (tags, value) = info.split(bytes)
                reply.send(borrowed: value, tags: tags, stamp: info.stamp, ttlMilliseconds: cache.millisecondsLeft(info), nearNumber: near)
            }
        }
        if let refreshStamp {
            cache.refresh(key, above: refreshStamp)
        }
        guard largeBytes > 0 else { return isAnswered }
        if onlyIfSmall {
            return false
        }
        cache.respondWithLargeValue(
            key,
            byteCount: largeBytes,
            reply,
            usesNear: usesNear,
            orExpired: orExpired,
            else: missStatus,
            if: isStillValid
        )
        return true
    }

    /// Responds with a miss and the key's latest known stamp. Rejects the request if that stamp is lost because the slot was released.
    package func respondWithMiss() {
        guard cache.keyHolder.hasSlot(hash) else {
            return reply.reject(.notReplica)
        }
        reply.send(.absent(known: cache.latestKnownStamp(view), ttlMilliseconds: cache.cachedAbsenceTTL(key)))
    }

    /// Queues the request and returns `true` if a transaction has locked a key that the request reads or writes.
    func deferIfLocked(then serve: @escaping @Sendable (CacheRequest) -> Void) -> Bool {
        let queue = cache.updateQueue
        guard queue.hasLocks else { return false }
        var reads: [[UInt8]] = []
        var write: [UInt8]?
        var lockToken: UInt64?
        switch message.request {
        case .get, .getReplacement, .refresh, .reload:
            reads = [key.bytes]
        case .getMany:
            reads = WireKeys(message.body)?.map { Array($0) } ?? []
        case .write, .removeOlder:
            write = key.bytes
        case .compareAndSet(_, _, let own, _):
            write = key.bytes
            lockToken = own
        default:
            break
        }
        let locked = reads.filter(queue.blocksRead)
        guard write.map({ queue.blocksWrite(of: $0, updateLock: lockToken) }) ?? !locked.isEmpty else { return false }
        let deferred = DeferredMessage(message)
        callers.start(reply) { [cache, callers, write, lockToken] in
            func resume() {
                deferred.withMessage { serve(CacheRequest($0, cache: cache, callers: callers)) }
            }
            if let write {
                return await queue.write(write, updateLock: lockToken, resume)
            }
            for key in locked {
                await queue.waitToRead(key)
            }
            resume()
        }
        return true
    }
}

extension UntypedCache {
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
                defer { reply.connection.releaseReservation(bytes: byteCount) }
                guard let found = storedLargeValue(key, byteCount: byteCount, orExpired: orExpired), isStillValid() else {
                    // `noLoader` tells the caller that the key is certainly absent, so send it only if this peer still serves the slot.
                    if missStatus == .noLoader, !replicator.isServing(key.hash) {
                        return reply.send(cluster.notOwner)
                    }
                    return reply.send(missStatus == .absent ? .absent(known: knownStamp(key)) : .rejected(missStatus))
                }
                let near = usesNear ? share(key, found.stamp, with: reply.connection.peer) : 0
                reply.send(.value(found, nearNumber: near, miss: miss), hasRoom: found.bytes.readableBytes <= byteCount)
            }
            if cluster.tasks.start(respond) == nil {
                respond()
            }
        }
    }

    package func respond(_ reply: Reply, with result: LoadResult, nearNumber: UInt64 = 0, miss: WireMiss? = nil) {
        switch result {
        case .value(let loaded) where loaded.bytes.readableBytes <= reply.connection.limits.valueBytesMax:
            reply.send(.value(FoundValue(loaded), nearNumber: nearNumber, miss: miss))
        case .value, .tooLarge:
            reply.reject(.valueTooLarge)
        case .absent(let ttl):
            reply.send(.absent(miss: miss, ttlMilliseconds: ttl))
        case .lease(let lease):
            reply.send(.load(lease: lease.number, replacing: lease.old, miss: miss))
        case .notServing:
            reply.send(cluster.notOwner)
        case .refused:
            counters.add(.loadsRefused)
            reply.reject(.overloaded)
        case .failed(let error):
            reply.send(Response(loadError: error))
        }
    }
}

extension Response {
    init(loadError error: any Error) {
        switch error.coded?.kind {
        case .overloaded:
            self = .rejected(.overloaded)
        case .loadTimedOut:
            self = .timedOut(error.coded?.message ?? "")
        case .shuttingDown:
            self = .rejected(.shuttingDown)
        default:
            self = .loadFailed("\(error)")
        }
    }
}
