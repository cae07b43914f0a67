internal import PeerCacheEngine

/// Serves the lock requests of other peers' transactions.
struct LockServer: Plugin {
    let callers: RemoteCallers

    /// The longest that a request may wait for a lock. This also limits a lock's lifetime, because its expiry is computed from the wait.
    private static let lockWaitMillisecondsMax: UInt64 = 60_000

    func handleRequest(_ message: IncomingMessage) -> Bool {
        switch message.request {
        case .lock(let token, let waitMilliseconds, let isReadOnly, let wantsValues, let quorumSizes):
            guard let (request, keys) = accept(message, isForOwner: true, isStrict: quorumSizes != nil) else { break }
            let deadline = ClusterClock.monotonicNanoseconds + Int64(min(waitMilliseconds, Self.lockWaitMillisecondsMax)) * 1_000_000
            lock(
                keys,
                KeyLock(token: token, isReadOnly: isReadOnly, deadline: deadline, connection: message.reply.connection),
                withValues: wantsValues,
                request
            )
        case .unlock(let token):
            guard let (request, keys) = accept(message, isForOwner: false, isStrict: nil) else { break }
            // Abort the transaction's pending lock requests. Otherwise they could lock the keys after this unlock and never release them.
            request.cache.owner.updateQueue.abortRequests(of: token)
            for key in keys {
                request.cache.owner.updateQueue.release(key.bytes, token)
            }
            message.reply.send(.ok)
        case .validate(let stamp):
            guard let (request, keys) = accept(message, isForOwner: true, isStrict: false) else { break }
            message.reply.send(
                keys.allSatisfy { OwnerLocks(cache: request.cache).isUnchanged($0, since: stamp) } ? .ok : .rejected(.conflict)
            )
        default:
            return false
        }
        return true
    }

    /// Decodes the keys of a request, or refuses the request and returns nil.
    /// - Parameter isStrict: Whether the caller expects a strict cache. Peers can disagree during a deploy that changes the cache's kind.
    private func accept(_ message: IncomingMessage, isForOwner: Bool, isStrict: Bool?) -> (CacheRequest, [HashedKey])? {
        guard let request = callers.accept(message, isForOwner: isForOwner) else { return nil }
        let isExpected = isStrict != (request.cache.votes == nil)
        guard isExpected, let keys = WireKeys(message.body) else {
            message.reply.reject(isExpected ? .malformed : .unsupported)
            return nil
        }
        return (request, keys.map { request.cache.descriptor.key(Array($0)) })
    }

    private func lock(_ keys: [HashedKey], _ lock: KeyLock, withValues: Bool, _ request: CacheRequest) {
        let cache = request.cache
        let reply = request.reply
        guard cache.votes == nil else {
            return lockAsVoter(keys, lock, request)
        }
        cache.statistics.counters.add(.served, UInt64(keys.count))
        startLocking(request, lock.token) {
            let values = await OwnerLocks(cache: cache).lock(keys, with: lock.token == 0 ? nil : lock) {
                withValues ? min($0.readableBytes, LockReply.inlineBytesMax) : 0
            }
            guard !values.isEmpty else {
                return reply.send(cache.cluster.notOwner)
            }
            reply.send(.body(LockReply(valueBytesMax: cache.cluster.valueBytesMax, values: values).encoded()))
        }
    }

    /// Registers the request, so that a later `unlock` can abort it, and then runs `body` in a task.
    private func startLocking(_ request: CacheRequest, _ token: UInt64, _ body: @escaping @Sendable () async -> Void) {
        let queue = request.cache.owner.updateQueue
        queue.beginRequest(of: token)
        let isStarted = callers.start(request.reply) {
            await body()
            queue.endRequest(of: token)
        }
        if !isStarted {
            queue.endRequest(of: token)
        }
    }

    /// Serves a lock request for a strict cache (see ``VoterLocks``), without checking that this peer is a voter for the keys. A request
    /// with token 0 takes no lock, and only waits until the keys may be read.
    private func lockAsVoter(_ keys: [HashedKey], _ lock: KeyLock, _ request: CacheRequest) {
        let queue = request.cache.owner.updateQueue
        let reply = request.reply
        guard lock.token == 0 else {
            startLocking(request, lock.token) { reply.send(await queue.acquire(keys, lock) ? .ok : .timedOut()) }
            return
        }
        let locked = keys.map(\.bytes).filter(queue.blocksRead)
        guard !locked.isEmpty else {
            return reply.send(.ok)
        }
        callers.start(reply) {
            for key in locked {
                await queue.waitToRead(key)
            }
            reply.send(.ok)
        }
    }
}
