internal import PeerCacheEngine

/// Locks, reads and validates keys on their owner. It serves both this peer's ``LockedKeys`` and requests from other peers.
struct OwnerLocks {
    let cache: UntypedCache

    private var cluster: Cluster { cache.cluster }

    /// Locks keys in the given order and reads them. Stops early if a key cannot be locked in time, if a placement change is pending, or if
    /// the result fills one reply.
    /// - Parameters:
    ///   - lock: The lock to take, or nil to read the keys without locking them.
    ///   - byteCount: Returns the number of bytes that a value adds to the result.
    /// - Returns: The states of the keys that were read. The result is empty unless this peer serves all of `keys`.
    func lock(_ keys: [HashedKey], with lock: KeyLock?, byteCount: (ByteBuffer) -> Int) async -> [VersionedValue] {
        var values: [VersionedValue] = []
        var bytes = 0
        // Call `admitRequest` for every key, even after it has refused one. If the key's slot has not arrived yet, the call moves the slot
        // up in the transfer queue. All missing slots then arrive together, so the caller need not retry once per slot.
        let routing = cluster.routing
        guard keys.count(where: { cache.owner.replicator.admitRequest(for: $0.hash, routing) }) == keys.count else { return [] }
        for key in keys {
            guard bytes < LockReply.bytesTarget else { break }
            if let lock {
                guard await cache.owner.updateQueue.acquire(key.bytes, lock) else { break }
                guard !cache.owner.writes.gate.isClosed, lock.isReadOnly || cache.owner.replicator.lease.allowsWrites else {
                    cache.owner.updateQueue.release(key.bytes, lock.token)
                    break
                }
            }
            guard var versioned = await cache.owner.readForUpdate(at: key, updateLock: lock?.token ?? 0) else { break }
            if let value = versioned.found?.bytes {
                let count = byteCount(value)
                if count == 0 {
                    versioned.found?.bytes = ByteBuffer()
                }
                bytes += count + (versioned.found?.tags.bytes.count ?? 0)
            }
            values.append(versioned)
        }
        return values
    }

    /// Whether this peer serves the key, no transaction is about to write it, and it has not been written since `stamp`.
    func isUnchanged(_ key: HashedKey, since stamp: Stamp) -> Bool {
        // Check the lock before the stamp. Otherwise we could miss a transaction that writes and unlocks the key between the checks.
        cache.owner.replicator.isServing(key.hash) && !cache.owner.updateQueue.blocksRead(of: key.bytes)
            && cache.entries.knownStamp(key) <= stamp
    }
}
