internal import NIOCore
internal import PeerCacheCore
internal import PeerCacheProtocol
internal import PeerCacheTransport

/// Serves the lock requests of other peers, and delays their other requests for keys that are locked.
extension RequestServer {
    /// Bounds the wait, and with it the lease, that a caller can ask for.
    private static let lockWaitMillisecondsMax: UInt64 = 60_000

    func answerLocking(_ request: CacheRequest) {
        let cache = request.cache, reply = request.reply, token = request.wire.turn
        // The peers disagree on the kind of the cache during a deploy that changes it.
        guard request.wire.kind == .unlock || (cache.votes == nil) == (request.wire.scheme == 0) else { return reply.refuse(.unsupported) }
        guard let wireKeys = WireKeys(request.wire.value) else { return reply.refuse(.malformed) }
        let keys = wireKeys.map { cache.key(Array($0)) }
        switch request.wire.kind {
        case .unlock:
            // The task of an earlier lock request may not have reached these keys yet, and nothing would release them afterwards.
            cache.updateQueue.abortRequests(of: token)
            for key in keys { cache.updateQueue.end(key.bytes, token) }
            reply.send(.ok)
        case .validate: reply.send(keys.allSatisfy { cache.owner.isUnchanged($0, since: request.wire.guardStamp) } ? .ok : .overtaken)
        default: lock(keys, request)
        }
    }

    private func lock(_ keys: [HashedKey], _ request: CacheRequest) {
        let cache = request.cache, reply = request.reply, withValues = request.wire.flags.contains(.value)
        let wait = Int64(min(request.wire.ttlMilliseconds ?? 0, Self.lockWaitMillisecondsMax)) * 1_000_000
        let lock = KeyLock(
            token: request.wire.turn, isReadOnly: request.wire.flags.contains(.readOnly),
            deadline: ClusterClock.monotonicNanoseconds + wait, connection: request.connection)
        guard cache.votes == nil else { return lockAsVoter(keys, lock, request) }
        cache.counters.add(.served, UInt64(keys.count))
        startLocking(request) { [peer] in
            let looks = await cache.owner.lock(keys, with: lock.token == 0 ? nil : lock) {
                withValues ? min($0.readableBytes, LockReply.inlineBytesMax) : 0
            }
            guard !looks.isEmpty else { return reply.refuse(.notOwner, digest: peer.table.routing.digest) }
            reply.send(LockReply(valueBytesMax: peer.valueBytesMax, looks: looks).encoded())
        }
    }

    /// Runs `body` in a task, and registers the request first so that a later `unlock` can abort it.
    private func startLocking(_ request: CacheRequest, _ body: @escaping @Sendable () async -> Void) {
        let queue = request.cache.updateQueue, token = request.wire.turn
        queue.beginRequest(of: token)
        let isStarted = start(request.reply) {
            await body()
            queue.endRequest(of: token)
        }
        if !isStarted { queue.endRequest(of: token) }
    }

    /// Answers ``VoterLocks``, whatever this peer's placement is. Without a token, the caller only waits until it may read the keys.
    private func lockAsVoter(_ keys: [HashedKey], _ lock: KeyLock, _ request: CacheRequest) {
        let queue = request.cache.updateQueue, reply = request.reply
        guard lock.token == 0 else {
            startLocking(request) { reply.send(await queue.acquire(keys, lock) ? .ok : .timedOut) }
            return
        }
        let locked = keys.map(\.bytes).filter(queue.blocksRead)
        guard !locked.isEmpty else { return reply.send(.ok) }
        start(reply) {
            for key in locked { await queue.waitToRead(key) }
            reply.send(.ok)
        }
    }

    /// If the request reads or writes a locked key, queues it behind the lock and returns true. It is answered when its turn comes.
    func deferIfLocked(_ request: CacheRequest) -> Bool {
        let queue = request.cache.updateQueue
        guard queue.hasLocks else { return false }
        switch request.wire.kind {
        case .get where !request.wire.flags.contains(.fallback): return deferRead(of: [request.key.bytes], request)
        case .getMany: return deferRead(of: WireKeys(request.wire.value)?.map { Array($0) } ?? [], request)
        // With the flag, `change` only gives its turn back.
        case .change where request.wire.flags.contains(.turn): return false
        case .set, .remove, .removeOlder, .change:
            let key = request.key.bytes, turn = request.wire.turn
            guard queue.blocksWrite(of: key, turn: turn) else { return false }
            let deferred = DeferredRequest(request)
            start(request.reply) { await queue.write(key, turn: turn) { deferred.withRequest(self.answer) } }
            return true
        default: return false
        }
    }

    private func deferRead(of keys: [[UInt8]], _ request: CacheRequest) -> Bool {
        let queue = request.cache.updateQueue, locked = keys.filter(queue.blocksRead)
        guard !locked.isEmpty else { return false }
        let deferred = DeferredRequest(request)
        start(request.reply) {
            for key in locked { await queue.waitToRead(key) }
            deferred.withRequest(self.answer)
        }
        return true
    }
}

/// A request that owns its bytes, so that it can be answered later.
private struct DeferredRequest: @unchecked Sendable {  // `header` is immutable, and its pointers are replaced before they are read
    private let header: WireRequest
    private let key: [UInt8], value: [UInt8], tags: [UInt8]
    private let cache: UntypedCache
    private let connection: PeerConnection

    init(_ request: CacheRequest) {
        (header, cache, connection) = (request.wire, request.cache, request.connection)
        (key, value, tags) = (Array(header.key), Array(header.value), Array(header.tags))
    }

    func withRequest(_ body: (CacheRequest) -> Void) {
        key.withUnsafeBytes { key in
            value.withUnsafeBytes { value in
                tags.withUnsafeBytes { tags in
                    var wire = header
                    let empty = UnsafeRawBufferPointer(start: nil, count: 0)
                    (wire.key, wire.value, wire.tags, wire.cache, wire.trace) = (key, value, tags, empty, empty)
                    body(CacheRequest(wire: wire, cache: cache, hash: cache.secret.hash(key), connection: connection))
                }
            }
        }
    }
}
