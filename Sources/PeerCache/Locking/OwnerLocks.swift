internal import PeerCacheEngine

/// The owner's side of ``LockedKeys``.
struct OwnerLocks {
    let cache: UntypedCache

    private var cluster: Cluster { cache.cluster }

    /// Locks keys in the given order and reads them.
    /// - Parameters:
    ///   - lock: nil to read the keys without locking them.
    ///   - byteCount: the bytes that a value adds to the result.
    /// - Returns: the state of a prefix of the keys. It is empty if this peer does not serve all of them. It ends early at a key that cannot
    ///   be locked in time or before a placement change, or when it has grown to the size of one reply.
    func lock(_ keys: [HashedKey], with lock: KeyLock?, byteCount: (ByteBuffer) -> Int) async -> [Look] {
        var looks: [Look] = [], bytes = 0
        // This requests all slots that are still being taken over, so that the caller does not start over once for each of them.
        let routing = cluster.routing
        guard keys.count(where: { cache.replicator.admitRequest(for: $0.hash, routing) }) == keys.count else { return [] }
        for key in keys {
            guard bytes < LockReply.bytesTarget else { break }
            if let lock {
                guard await cache.updateQueue.acquire(key.bytes, lock) else { break }
                guard !cache.writes.gate.isClosed, lock.isReadOnly || cache.replicator.lease.allowsWrites else {
                    cache.updateQueue.end(key.bytes, lock.token)
                    break
                }
            }
            guard var look = await cache.owner.look(at: key, turn: lock?.token ?? 0) else { break }
            if let value = look.found?.bytes {
                let count = byteCount(value)
                if count == 0 { look.found?.bytes = ByteBuffer() }
                bytes += count + (look.found?.tags.bytes.count ?? 0)
            }
            looks.append(look)
        }
        return looks
    }

    /// Whether this peer serves the key, no transaction is about to write it, and it has not been written since `stamp`.
    func isUnchanged(_ key: HashedKey, since stamp: Stamp) -> Bool {
        // The lock is checked first, because a transaction releases it after its write.
        cache.replicator.isServing(key.hash) && !cache.updateQueue.blocksRead(of: key.bytes) && cache.guardStamp(key) <= stamp
    }
}
