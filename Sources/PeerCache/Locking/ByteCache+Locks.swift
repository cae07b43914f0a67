package import PeerCacheEngine

/// Atomic access to several keys, for the transactions, scripts and multi-key commands of the Redis port.
extension ByteCache {
    /// Whether the cache is strict, in which case it supports only reads and plain writes.
    package var isStrict: Bool { cache.descriptor.options.quorumSizes != nil }

    /// Whether the cache is cache-only, in which case it can refuse a value for lack of room.
    package var isCacheOnly: Bool { cache.descriptor.kind == .cacheOnly }

    /// Throws if the cache is strict, with the same error as ``change(_:_:)``.
    package func rejectIfStrict() throws {
        if isStrict {
            throw PeerCacheError.reporting(cache.descriptor.updateUnsupportedError, in: cache)
        }
    }

    /// Locks keys and reads them without running loaders. Call it within ``LockedKeys/retrying(_:)``, and release the result.
    /// - Parameters:
    ///   - keys: The keys to lock, which must be distinct.
    ///   - valueBytesMax: The limit on the total size of the values. Pass nil to read only metadata. A strict cache then reads nothing.
    ///   - deadline: The monotonic time at which to give up.
    /// - Returns: The locked keys, or nil if an owner runs a version without locks.
    package func lock(
        _ keys: [[UInt8]],
        _ mode: LockedKeys.Mode,
        valueBytesMax: Int?,
        until deadline: MonotonicTime
    ) async throws -> LockedKeys? {
        let untyped = cache
        do {
            try rejectIfVersioned(of: untyped)
            for key in keys {
                try await untyped.preconditions.prepare(key)
            }
            let keys = keys.map(untyped.descriptor.key)
            // Complete the invalidations that this peer is still retrying, so that the transaction does not read those values.
            for key in keys where untyped.fences.pendingRemovals.covers(key, of: untyped.descriptor) {
                _ = try await Deadline.limit(to: deadline) { try await untyped.client.remove(key) }
            }
            return try await LockedKeys(keys, of: untyped, mode, valueBytesMax: valueBytesMax, deadline: deadline)
        } catch let error as any CodedError {
            throw PeerCacheError.reporting(error, in: untyped)
        }
    }

    /// In a strict cache, waits until no transaction is writing the keys. In other caches, the owner makes the read wait instead.
    package func waitToRead(_ keys: [[UInt8]]) async throws {
        let untyped = cache
        guard let voters = VoterLocks(untyped) else { return }
        do {
            try await untyped.preconditions.prepare()
        } catch {
            throw PeerCacheError.reporting(error, in: untyped)
        }
        await voters.waitToRead(keys.map(untyped.descriptor.key))
    }

    /// In a strict cache, locks the keys while `write` runs, so that the write cannot happen in the middle of a transaction. In other
    /// caches, the key's owner makes the write wait instead.
    package func excludingTransactions<Result>(on keys: [[UInt8]], _ write: () async throws -> Result) async throws -> Result {
        guard cache.strictSupport != nil else {
            return try await write()
        }
        let locked = try await lockAgainstTransactions(keys)
        defer { locked?.release() }
        return try await write()
    }

    /// Three short attempts together last long enough for a stalled peer's lock to expire. One long attempt would give our own lock a late
    /// deadline. If this peer then stalled, that lock would block other callers for a long time.
    private static let lockAttemptsMax = 3

    private func lockAgainstTransactions(_ keys: [[UInt8]]) async throws -> LockedKeys? {
        for attempt in 1...Self.lockAttemptsMax {
            let deadline = ClusterClock.monotonicNow + KeyLock.gracePeriod
            do {
                if let locked = try await lock(Array(Set(keys)), .read, valueBytesMax: nil, until: deadline) {
                    return locked
                }
            } catch let error as PeerCacheError where error.code == .overloaded && attempt < Self.lockAttemptsMax {
                continue
            }
        }
        return nil
    }

    /// Runs the reads of one command under a shared deadline. If the cache has a loader, there is no deadline.
    package func withReadDeadline<Result>(keyCount: Int, _ body: () async -> Result) async -> Result {
        await Deadline.limit(to: cache.client.readDeadline(keyCount: keyCount), body)
    }

    /// The timeout of a single-key command.
    package var callTimeout: TimeSpan { cache.cluster.callTimeout }

    /// Runs the operations of a command under its deadline.
    package func withDeadline<Result>(_ deadline: MonotonicTime, _ body: () async throws -> Result) async rethrows -> Result {
        try await Deadline.limit(to: deadline, body)
    }

    /// The cluster's current time, for use with ``areUnchanged(_:since:)``. Suppose that this peer reads `now` and then sends a request to
    /// an owner. The request advances the owner's clock, so every write that the owner stamps afterwards has a stamp above that reading.
    package var now: Stamp { Stamp(clock: cache.cluster.clock.reading(), origin: .max) }

    /// Returns whether no key has been written since `stamp`. If so, values that were read after `stamp` form a consistent snapshot.
    ///
    /// Owners that have failed or run a version without locks are skipped, because locking their keys would fail too. The result is
    /// always false for a strict cache, because no single peer sees all writes of a key.
    package func areUnchanged(_ keys: [[UInt8]], since stamp: Stamp) async -> Bool {
        let untyped = cache
        guard untyped.strictSupport == nil else { return false }
        let hashedKeys = keys.map(untyped.descriptor.key)
        let routing = untyped.cluster.routing
        let replicaReader = untyped.primaryBackup.replicaReader
        guard !hashedKeys.contains(where: { replicaReader.mayHaveInvalidatedCopy(of: $0, since: stamp, routing) }) else { return false }
        guard await validate(hashedKeys, since: stamp, in: untyped) else { return false }
        // Also check that the placement is unchanged. `validate` skips an owner that has just left, but a replica may have served its keys.
        return !untyped.owner.writes.gate.hasChanged(since: stamp)
    }

    private func validate(_ keys: [HashedKey], since stamp: Stamp, in untyped: UntypedCache) async -> Bool {
        let routing = untyped.cluster.routing
        guard let groups = KeyBatch.groupedByOwner(keys, routing) else { return true }
        return await withTaskGroup(of: Bool.self) { group in
            var isUnchanged = true
            for (owner, keys) in groups {
                if owner == routing.me {
                    isUnchanged = keys.allSatisfy { OwnerLocks(cache: untyped).isUnchanged($0, since: stamp) }
                    continue
                }
                for batch in KeyBatch.all(of: keys) {
                    group.addTask { await Self.validate(batch, at: owner, since: stamp, in: untyped) }
                }
            }
            return await group.reduce(isUnchanged) { $0 && $1 }
        }
    }

    /// Asks another peer whether its keys are unchanged.
    private static func validate(_ batch: KeyBatch, at owner: PeerID, since stamp: Stamp, in untyped: UntypedCache) async -> Bool {
        // Wait for a full request timeout, even past the command's deadline. An owner that times out is skipped, and a shorter timeout
        // could skip a healthy owner.
        let timeout = RequestTimeout(untyped.cluster.callTimeout.duration)
        let message = untyped.descriptor.message(.validate(since: stamp), body: batch.encoded)
        let response = await untyped.cluster.call(owner, message, timeout: timeout, waiting: .unlessUnresponsive())
        switch response {
        case .rejected(.conflict), .notOwner, .unanswered(.overloaded), .unanswered(.closed):
            return false
        case .unanswered(.unreachable):
            return ClusterClock.monotonicNow >= untyped.cluster.connectionDeadline(for: owner)
        default:
            return true
        }
    }

    /// The synchronous form of ``areUnchanged(_:since:)``. It returns false if another peer owns one of the keys.
    package func areUnchangedNow(_ keys: [[UInt8]], since stamp: Stamp) -> Bool {
        let untyped = cache
        return keys.allSatisfy { OwnerLocks(cache: untyped).isUnchanged(untyped.descriptor.key($0), since: stamp) }
    }
}
