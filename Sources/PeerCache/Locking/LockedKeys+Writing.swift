package import PeerCacheEngine

/// The second phase of a transaction, which writes the changed keys and thereby releases their locks.
extension LockedKeys {
    /// The deadline for all writes of the transaction. It also applies to writes that are retried after a lock was lost.
    private var writeDeadline: MonotonicTime { lock.deadline + max(cluster.callTimeout, KeyLock.gracePeriod) }

    /// Writes a locked key and releases its lock.
    /// - Parameter isOverwrite: Whether the new value is independent of the old one.
    /// - Returns: False if the owner did not acknowledge the write, for example because the owner crashed or the lock expired. The caller
    ///   then calls ``writeWithoutLock(_:to:)``.
    /// - Throws: `.indeterminate` if the lock of a strict cache has expired, or the errors of any write.
    package func writeIfLocked(_ change: ByteCache.Change, to bytes: [UInt8], isOverwrite: Bool = false) async throws -> Bool {
        guard var entry = entries[bytes], case .write(let content, let preserved) = change.resolved(exists: entry.cached != nil) else {
            return true
        }
        let key = cache.descriptor.key(bytes)
        guard let owner = entry.owner else {
            try await PeerCacheError.converting { try await writeByQuorum(content, to: key) }
            return true
        }
        if isOverwrite, preserved.isEmpty {
            entry.version = VersionedValue.overwriteStamp
        }
        let isAcknowledged = try await PeerCacheError.converting {
            try await cache.otherVersions.invalidating([bytes]) {
                try await cache.derivedValues.changing(.keys([key.hash]), until: writeDeadline) {
                    try await writeLocked(content, keeping: preserved, to: key, version: entry.version, at: owner)
                }
            }
        }
        guard isAcknowledged else {
            release([key], at: owner)
            return false
        }
        cache.statistics.counters.add(content.isRemoval ? .removes : .sets)
        return true
    }

    /// Overwrites locked keys with one request per owner, and releases their locks.
    /// - Returns: The keys whose write was not acknowledged. The caller then calls ``writeIfLocked(_:to:isOverwrite:)`` for them.
    package func overwriteTogether(_ values: [(key: [UInt8], value: ByteBuffer)], ttl: Duration?) async -> [[UInt8]] {
        let pairs = values.map { BatchWriter.Pair(key: cache.descriptor.key($0.key), value: $0.value) }
        let unwritten = await cache.batchWriter.writeLocked(pairs, ttl: ttl, lockToken: lock.token, until: writeDeadline)
        return unwritten.map { values[$0].key }
    }

    /// Uses a compare-and-set to write a key whose lock was lost.
    ///
    /// Call this only after writing all keys that are still locked. This call may wait for the key to move to a new owner, and that move
    /// may in turn be waiting for the remaining locks.
    /// - Throws: `.indeterminate` if the key has been written since it was locked, or the errors of any write.
    package func writeWithoutLock(_ change: ByteCache.Change, to bytes: [UInt8]) async throws {
        guard let entry = entries[bytes], case .write(let content, let preserved) = change.resolved(exists: entry.cached != nil) else {
            return
        }
        func decide(_ found: FoundValue?) -> (UpdateAction, isWritten: Bool) {
            // Write only if the key's stamp is unchanged. Finding the value that we wanted to write does not prove that our unacknowledged
            // `writeIfLocked` succeeded, because another client may have written the same value.
            if found?.stamp == entry.cached?.stamp {
                return (.write(content, preserving: preserved), true)
            }
            guard found == nil, hasExpired(entry) else {
                return (.keep, false)
            }
            // The old value has expired. If the new value inherits that expiry, it has expired too, so skip the write.
            return (preserved.isEmpty ? .write(content) : .keep, true)
        }

        let isWritten = try await Deadline.limit(to: writeDeadline) {
            try await PeerCacheError.converting { try await cache.client.change(bytes, decide) }
        }
        guard isWritten else {
            throw PeerCacheError(.indeterminate, "cache \"\(cache.name)\": the lock of a key was lost, and the key has changed since")
        }
    }

    private func writeByQuorum(_ content: Content, to key: HashedKey) async throws {
        defer {
            for (voter, keys) in requestedKeys where keys.contains(key.bytes) {
                release([key], at: voter)
            }
        }
        guard !lock.hasExpired(at: ClusterClock.monotonicNow) else {
            throw PeerCacheError(.indeterminate, "cache \"\(cache.name)\": the lock of a key expired before the key was written")
        }
        if case .value(let bytes, let ttl, _, let tags) = content {
            _ = try await cache.client.set(bytes, ttl: ttl, tags: tags, under: key)
        } else {
            _ = try await cache.client.remove(key)
        }
    }

    private func hasExpired(_ entry: Entry) -> Bool {
        guard let ttl = entry.cached?.ttl else { return false }
        let elapsed = cluster.time - entry.readAt.time
        // Add one clock tick (64 ms) as a margin, because the owner measured the time to live slightly before `readAt`.
        return (elapsed + Tick.length).duration >= ttl
    }

    /// Returns false if the owner has not acknowledged the write.
    private func writeLocked(
        _ content: Content,
        keeping preserved: UpdateAction.PreservedAttributes,
        to key: HashedKey,
        version: Stamp,
        at owner: PeerID
    ) async throws -> Bool {
        let deadline = cluster.makeDeadline(at: writeDeadline)
        if owner == cluster.me {
            await cache.owner.waitForRenewal(key, lockedBy: lock.token, until: deadline.time)
            let merged = key.withView { cache.owner.inheritAttributes(content, preserving: preserved, of: $0, seen: version) }
            guard let merged else { return false }
            let versioned = VersionedValue(found: nil, latestKnownStamp: version, updateLock: lock.token)
            let write = KeyOwner.Write(content: merged, versionedValue: versioned)
            let status = try await cache.owner.write(write, to: key, deadline: deadline).status
            return status == .ok || status == .superseded
        }

        let request = Request.compareAndSet(start: cluster.now, expected: version, updateLock: lock.token, preserving: preserved)
        let message = cache.descriptor.message(request, key: key.bytes, content: content)
        switch await cluster.call(owner, message, timeout: RequestTimeout(deadline)) {
        case .written(let stamp, _, _):
            cache.primaryBackup.acknowledged(key, stamp, isRemoval: content.isRemoval, by: owner)
        case .writtenWithoutTier(let stamp):
            try cache.primaryBackup.acknowledgedWithoutTier(key, stamp, isRemoval: content.isRemoval, by: owner)
        case .superseded(let stamp):
            cache.nearCache.dropNear(key, below: stamp)
        case .timedOut:
            throw cache.owner.unacknowledgedError
        case .full(let text):
            throw cache.descriptor.error(of: .full(text), from: owner)
        default:
            return false
        }
        return true
    }
}
