/// Another peer's request for one cache. ``RequestServer`` and the plug-ins pass it to one of the cache's components.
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
        hash = cache.descriptor.secret.hash(message.key)
    }

    package var view: KeyView { KeyView(bytes: message.key, hash: hash) }
    package var key: HashedKey { HashedKey(bytes: Array(message.key), hash: hash) }
    package var reply: Reply { message.reply }

    /// Queues the request and returns `true` if a transaction has locked a key that the request reads or writes.
    func deferIfLocked(then serve: @escaping @Sendable (CacheRequest) -> Void) -> Bool {
        let queue = cache.owner.updateQueue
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
