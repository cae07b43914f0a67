internal import PeerCacheEngine

/// Locks, reads and validates keys on their owner. It serves both this peer's ``LockedKeys`` and requests from other peers.
struct OwnerLocks {
    /// The number of keys that one request locks together in a cache with a tier, so that their lookups there run concurrently.
    private static let tierLookupsMax = 64

    let cache: UntypedCache

    private var cluster: Cluster { cache.cluster }

    /// Locks keys in the given order and reads them. Stops early if a key cannot be locked in time, if a placement change is pending, or if
    /// the result fills one reply.
    /// - Parameters:
    ///   - lock: The lock to take, or nil to read the keys without locking them.
    ///   - byteCount: Returns the number of bytes that a value adds to the result.
    /// - Returns: The states of the keys that were read. The result is empty unless this peer serves all of `keys`.
    func lock(_ keys: [HashedKey], with lock: KeyLock?, byteCount: (ByteBuffer) -> Int) async -> [VersionedValue] {
        // Call `admitRequest` for every key, even after it has refused one. If the key's slot has not arrived yet, the call moves the slot
        // up in the transfer queue. All missing slots then arrive together, so the caller need not retry once per slot.
        let routing = cluster.routing
        let admittedCount = keys.count { cache.owner.replicator.admitRequest(for: $0.hash, routing) }
        guard admittedCount == keys.count, await pauseReplicaReads(for: lock) else { return [] }

        let token = lock?.token ?? KeyLock.noToken
        let groupSize = cache.owner.backingStore == nil ? 1 : Self.tierLookupsMax
        var values: [VersionedValue] = []
        var bytes = 0
        while values.count < keys.count, bytes < LockReply.bytesTarget {
            let group = keys[values.count...].prefix(groupSize)
            let locked = await acquire(prefixOf: group, with: lock)
            let lookups = await readMissing(locked, lockedBy: token)
            for index in locked.indices {
                guard let lookups, bytes < LockReply.bytesTarget else { break }
                var state = lookups[index]
                if state == nil {
                    state = await cache.owner.readForUpdate(at: keys[index], updateLock: token)
                }
                guard var versioned = state else { break }
                if let value = versioned.found?.bytes {
                    let count = byteCount(value)
                    // A count of zero means that the caller wants only the metadata.
                    if count == 0 {
                        versioned.found?.bytes = ByteBuffer()
                    }
                    bytes += count + (versioned.found?.tags.bytes.count ?? 0)
                }
                values.append(versioned)
            }
            guard values.count == group.endIndex else {
                // The caller asks for these keys again, and must then lock them in order.
                for key in group[values.count...] {
                    cache.owner.updateQueue.release(key.bytes, token)
                }
                break
            }
        }
        // A read lock leaves the replicas' copies in use, and they must not be older than these values.
        let replicas = cache.nearCache.subscribers.settle(all: keys.lazy.map(\.hash))
        guard await replicas?.wait() != .interrupted else { return [] }
        return values
    }

    /// Reads the keys that are not stored concurrently, because each needs a round trip to the tier. A single key is left to the caller.
    /// - Returns: The states by the keys' indices, or nil if a key could not be read.
    private func readMissing(_ keys: ArraySlice<HashedKey>, lockedBy token: UInt64) async -> [Int: VersionedValue]? {
        guard keys.count > 1 else { return [:] }
        return await withTaskGroup(of: (Int, VersionedValue?).self, returning: [Int: VersionedValue]?.self) { group in
            for (index, key) in zip(keys.indices, keys) where isMissing(key) {
                group.addTask { (index, await cache.owner.readForUpdate(at: key, updateLock: token)) }
            }
            var states: [Int: VersionedValue] = [:]
            for await (index, state) in group {
                guard let state else { return nil }
                states[index] = state
            }
            return states
        }
    }

    private func isMissing(_ key: HashedKey) -> Bool {
        guard let info = key.withView(cache.entries.storedInfo) else { return true }
        return info.isTombstone
    }

    /// Stops the replicas from reading their own copies, and returns whether they have. Their clients could otherwise see only a part of a
    /// transaction. After an unlocked read, which `WATCH` makes, they could see a value that is older than the watched one.
    private func pauseReplicaReads(for lock: KeyLock?) async -> Bool {
        guard lock?.isReadOnly != true else { return true }
        let lockEnd = (lock?.deadline ?? ClusterClock.monotonicNow) + KeyLock.gracePeriod
        guard let readers = cache.nearCache.subscribers.pause(until: lockEnd) else { return true }
        return await readers.wait() != .interrupted
    }

    /// Returns why no key could be locked, or `nil` if this peer serves them all.
    func refusalReason(for keys: [HashedKey]) -> RefusalReason? {
        keys.compactMap { cache.owner.replicator.refusalReason(for: $0.hash) }.first
    }

    /// Locks keys in the given order until that fails, and returns the locked ones. Without a lock, it returns all keys.
    private func acquire(prefixOf keys: ArraySlice<HashedKey>, with lock: KeyLock?) async -> ArraySlice<HashedKey> {
        guard let lock else { return keys }
        for index in keys.indices {
            guard await acquire(keys[index], with: lock) else { return keys[..<index] }
        }
        return keys
    }

    /// Locks one key. Returns false if that times out, if a placement change is pending, or if this peer may not write the key.
    private func acquire(_ key: HashedKey, with lock: KeyLock) async -> Bool {
        let owner = cache.owner
        guard await owner.updateQueue.acquire(key.bytes, lock) else { return false }
        guard !owner.writes.gate.isClosed, lock.isReadOnly || owner.replicator.lease.allowsWrites else {
            owner.updateQueue.release(key.bytes, lock.token)
            return false
        }
        return true
    }

    /// Whether this peer serves the key, no transaction is about to write it, and it has not been written since `stamp`.
    func isUnchanged(_ key: HashedKey, since stamp: Stamp) -> Bool {
        guard cache.owner.replicator.isServing(key.hash) else { return false }
        // Check the lock before the stamp. Otherwise we could miss a transaction that writes and unlocks the key between the checks.
        guard !cache.owner.updateQueue.blocksRead(of: key.bytes) else { return false }
        return cache.entries.knownStamp(key) <= stamp
    }
}
