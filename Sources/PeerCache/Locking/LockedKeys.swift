package import PeerCacheEngine

/// The keys that a transaction has locked in one cache. The locks are held at the keys' owners, or at their voters in a strict cache
/// (`protocol.md, "Key locks"`).
///
/// This is two-phase locking. The caller locks and reads all keys, computes its result, and writes each changed key. Writing a key releases
/// its lock. All callers visit the owners and lock the keys in the same order, so they cannot deadlock.
package struct LockedKeys: Sendable {
    package enum Mode: Sendable {
        /// Reads the keys without locking them.
        case unlocked
        /// Blocks other callers' writes.
        case read
        /// Blocks other callers' reads and writes.
        case write
    }

    /// The state of a key at the time it was locked.
    package struct Entry: Sendable {
        /// The cached value. Its bytes are empty if no values were requested.
        package var cached: ByteCache.Entry?
        /// The key's version, which changes with every write and removal.
        package var version: Stamp
        /// The cluster's time when the key was read.
        package var readAt: Stamp
        /// The maximum value size that the key's owner accepts.
        package var valueBytesMax: Int
        /// The peer that granted the lock. It is nil in a strict cache, where several voters grant it.
        fileprivate var owner: PeerID?
        /// The source that served the value. It is set only in a strict cache.
        fileprivate var source = ValueSource.absent
    }

    /// The error for values whose total size exceeds the caller's limit.
    package struct TooLarge: Error {}

    /// The error for a lock that an owner cannot grant now. Before it retries, the caller must release its locks in all caches, because a
    /// placement change may be waiting for those locks.
    private struct Refused: Error {}

    /// How long after the lock deadline a caller may still start writing (see ``ByteCache/lock(_:_:valueBytesMax:until:)``). Locks stay
    /// valid for a grace period after that deadline. The writes must start in its first half, so that they have time to finish.
    package static let commitNanosecondsMax = KeyLock.graceNanoseconds / 2

    private static let retryDelay = Duration.milliseconds(10)

    package private(set) var entries: [[UInt8]: Entry] = [:]
    private let cache: UntypedCache
    private let lock: KeyLock
    /// The keys that we have asked each peer to lock. If a request got no reply, its keys are still listed, because they may be locked.
    private var requestedKeys: [PeerID: Set<[UInt8]>] = [:]
    /// The monotonic time just before the first lock request.
    private let startNanoseconds: Int64
    /// The cluster's time just before the first lock request.
    private let startStamp: Stamp
    private var cluster: Cluster { cache.cluster }

    /// Whether a lock may have expired early. An owner expires locks early if it has to move keys to another peer (see ``PlacementGate``).
    /// If this is true, the values may be inconsistent and the caller must discard them.
    package var mayHaveExpiredEarly: Bool {
        guard lock.locksKeys, cache.votes == nil else { return false }
        let gate = cache.owner.writes.gate
        let timeout = gate.timeouts.withLock { $0.idle }
        let elapsed = ClusterClock.monotonicNanoseconds - startNanoseconds
        return elapsed >= timeout && gate.hasChanged(since: startStamp)
    }

    // MARK: Locking

    /// Runs `body`, and runs it again whenever an owner refuses a lock. Gives up when the lock deadline has passed.
    /// - Parameter body: Calls ``ByteCache/lock(_:_:valueBytesMax:until:)``, and must release all of its locks if that throws.
    package static func retrying<Result>(_ body: () async throws -> Result) async throws -> Result {
        while true {
            do {
                return try await body()
            } catch is Refused {
                try await ClusterClock.sleep(for: retryDelay)
            }
        }
    }

    /// Locks and reads the keys. Returns nil, with no key locked, if an owner does not support locks.
    init?(_ keys: [HashedKey], of cache: UntypedCache, _ mode: Mode, valueBytesMax: Int?, deadline: Int64) async throws {
        self.cache = cache
        startNanoseconds = ClusterClock.monotonicNanoseconds
        startStamp = cache.cluster.now
        let token = mode == .unlocked ? KeyLock.noToken : KeyLock.makeToken()
        lock = KeyLock(token: token, isReadOnly: mode != .write, deadline: deadline)

        var isComplete = true
        do {
            if let voters = VoterLocks(cache) {
                try await acquire(keys, at: voters)
                if let valueBytesMax {
                    try await readByQuorum(keys, valueBytesMax: valueBytesMax)
                }
            } else {
                isComplete = try await acquire(keys, valueBytesMax: valueBytesMax)
                if isComplete, mayHaveExpiredEarly {
                    throw Refused()
                }
            }
        } catch {
            release()
            throw error
        }
        guard isComplete else {
            release()
            return nil
        }
    }

    /// The result of one lock request to an owner.
    private enum Attempt {
        /// At least one key was locked.
        case locked(LockReply)
        case retry
        case unsupported
    }

    /// Locks and reads the keys at their owners. Returns false if an owner does not support locks.
    private mutating func acquire(_ keys: [HashedKey], valueBytesMax: Int?) async throws -> Bool {
        var bytes = 0
        let routing = cluster.routing
        guard let groups = KeyBatch.groupedByOwner(keys, routing) else {
            throw KeyRouter(cluster: cluster).noOwnerError
        }
        for (owner, owned) in groups {
            var rest = owned.sorted { $0.bytes.lexicographicallyPrecedes($1.bytes) }[...]
            while !rest.isEmpty {
                try Task.checkCancellation()
                guard ClusterClock.monotonicNanoseconds < lock.deadline else { throw timeoutError }
                let batch = KeyBatch(prefixOf: rest)
                let fences = batch.keys.map(cache.fences.invalidationFence)
                if lock.locksKeys {
                    requestedKeys[owner, default: []].formUnion(batch.keys.map(\.bytes))
                }
                switch try await request(batch, from: owner, routing, withValues: valueBytesMax != nil) {
                case .unsupported:
                    return false
                case .retry:
                    throw Refused()
                case .locked(let reply):
                    addEntries(from: reply, for: batch, fences: fences, owner: owner)
                    bytes += reply.values.reduce(0) { $0 + ($1.found?.bytes.readableBytes ?? 0) }
                    if let valueBytesMax, bytes > valueBytesMax {
                        throw TooLarge()
                    }
                    rest = rest.dropFirst(reply.values.count)
                }
            }
        }
        return true
    }

    /// Records the keys that an owner has locked. A value that this peer has invalidated counts as missing.
    private mutating func addEntries(from reply: LockReply, for batch: KeyBatch, fences: [InvalidationFence], owner: PeerID) {
        let now = cluster.now
        for (index, versioned) in reply.values.enumerated() {
            let key = batch.keys[index]
            var found = versioned.found
            if let value = found, cache.fences.isInvalidated(value, of: key, by: fences[index]) {
                found = nil
            }
            entries[key.bytes] = Entry(
                cached: found.map(ByteCache.Entry.init),
                version: versioned.latestKnownStamp,
                readAt: now,
                valueBytesMax: reply.valueBytesMax,
                owner: owner
            )
        }
    }

    private mutating func acquire(_ keys: [HashedKey], at voters: VoterLocks) async throws {
        for (voter, keys) in voters.groupedByVoter(keys, cluster.routing) {
            requestedKeys[voter] = Set(keys.map(\.bytes))
            guard try await voters.acquire(keys, at: voter, lock) else { throw timeoutError }
        }
        for key in keys {
            entries[key.bytes] = Entry(version: .zero, readAt: .zero, valueBytesMax: cluster.valueBytesMax)
        }
    }

    private mutating func readByQuorum(_ keys: [HashedKey], valueBytesMax: Int) async throws {
        let bytes = Lock(0)
        let values = try await ConcurrentLoads(of: cache.descriptor).run(count: keys.count) { [cache] index in
            let found = try await cache.fencedReader.readCachedUncounted(keys[index])
            try bytes.withLock { bytes in
                bytes += found?.bytes.readableBytes ?? 0
                if bytes > valueBytesMax {
                    throw TooLarge()
                }
            }
            return found
        }
        // Fail if the lock expired during the reads, because other commands may then have written the keys.
        guard !lock.hasExpired(at: ClusterClock.monotonicNanoseconds) else { throw timeoutError }
        let now = cluster.now
        for case (let index, let found?) in values {
            entries[keys[index].bytes] = Entry(
                cached: ByteCache.Entry(found),
                version: found.stamp,
                readAt: now,
                valueBytesMax: cluster.valueBytesMax,
                source: found.source
            )
        }
    }

    private func request(_ batch: KeyBatch, from owner: PeerID, _ routing: Routing, withValues: Bool) async throws -> Attempt {
        guard owner == routing.me else {
            return try await requestRemotely(batch, from: owner, routing, withValues: withValues)
        }
        let values = await OwnerLocks(cache: cache).lock(batch.keys, with: lock.locksKeys ? lock : nil) { value in
            withValues ? value.readableBytes : 0
        }
        guard !values.isEmpty else { return .retry }
        return .locked(LockReply(valueBytesMax: cluster.valueBytesMax, values: values))
    }

    private func requestRemotely(_ batch: KeyBatch, from owner: PeerID, _ routing: Routing, withValues: Bool) async throws -> Attempt {
        let wait = max(0, lock.deadline - ClusterClock.monotonicNanoseconds)
        var timeout = RequestTimeout(.nanoseconds(wait + KeyLock.replyNanoseconds))
        timeout.silenceDeadline = lock.deadline
        let request = Request.lock(
            token: lock.token,
            waitMilliseconds: UInt64(wait / 1_000_000),
            isReadOnly: lock.isReadOnly,
            wantsValues: withValues
        )
        let message = cache.descriptor.message(request, body: batch.encoded)

        switch await cluster.call(owner, message, timeout: timeout, failsIfUnresponsive: true) {
        case .body(let body):
            guard let reply = LockReply(decoding: body), (1...batch.keys.count).contains(reply.values.count) else {
                throw PeerCacheError(.peerUnreachable, "peer \(owner) sent a malformed reply to a lock request")
            }
            return await fetchOmittedValues(of: reply, for: batch, from: owner)
        case .rejected(.unsupported):
            return .unsupported
        case .rejected(.shuttingDown), .unanswered:
            return .retry
        case .notOwner(let placement):
            _ = KeyRouter(cluster: cluster).refused(under: placement, by: owner, routing)
            return .retry
        case let response:
            throw cache.descriptor.error(of: response, from: owner)
        }
    }

    /// Completes a reply with the values that were too large for it.
    private func fetchOmittedValues(of reply: LockReply, for batch: KeyBatch, from owner: PeerID) async -> Attempt {
        var reply = reply
        for index in reply.omitted {
            let timeout = RequestTimeout(cluster.makeDeadline(at: lock.deadline))
            switch await cluster.fetch(batch.keys[index], of: cache.descriptor, from: owner, timeout: timeout) {
            case .found(let found):
                reply.values[index] = VersionedValue(found: found, latestKnownStamp: found.stamp)
            case .absent(let stamp):
                reply.values[index] = VersionedValue(found: nil, latestKnownStamp: stamp)
            case .refused, .unknown:
                return .retry
            }
        }
        return .locked(reply)
    }

    private var timeoutError: PeerCacheError {
        PeerCacheError(
            .overloaded,
            "cache \"\(cache.name)\": timed out locking the keys, because they are in use or their owner is unavailable. Nothing was written"
        )
    }

    /// Records a hit or a miss for each key of a strict cache, because reading the keys under a lock does not update those metrics.
    package func countReads() {
        for (key, entry) in entries {
            cache.statistics.recordRead(cache.descriptor.key(key), entry.source)
        }
    }

    /// Releases the remaining locks without waiting for replies. If a message is lost, the lock still expires or ends with its connection.
    /// - Parameter retained: The keys to leave locked. Each of them is unlocked when it is written.
    package func release(except retained: Set<[UInt8]> = []) {
        for (owner, keys) in requestedKeys {
            release(keys.subtracting(retained).map(cache.descriptor.key), at: owner)
        }
    }

    private func release(_ keys: [HashedKey], at owner: PeerID) {
        guard owner != cluster.me else {
            for key in keys {
                cache.owner.updateQueue.release(key.bytes, lock.token)
            }
            return
        }
        for batch in KeyBatch.all(of: keys) {
            cluster.post(cache.descriptor.message(.unlock(token: lock.token), body: batch.encoded), to: owner)
        }
    }

    // MARK: Writing

    /// The deadline for all writes of the transaction. It also applies to writes that are retried after a lock was lost.
    private var writeDeadline: Int64 { lock.deadline + max(cluster.callTimeout, KeyLock.graceNanoseconds) }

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
            try await cache.derivedValues.changing(.keys([key.hash]), until: lock.deadline) {
                try await writeLocked(content, keeping: preserved, to: key, version: entry.version, at: owner)
            }
        }
        guard isAcknowledged else {
            release([key], at: owner)
            return false
        }
        cache.statistics.counters.add(content.isRemoval ? .removes : .sets)
        return true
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
        guard !lock.hasExpired(at: ClusterClock.monotonicNanoseconds) else {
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
        let elapsed = Int64(cluster.milliseconds) - Int64(entry.readAt.milliseconds)
        // Add one clock tick (64 ms) as a margin, because the owner measured the time to live slightly before `readAt`.
        return Duration.milliseconds(elapsed + Int64(Tick.milliseconds)) >= ttl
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
            await cache.owner.waitForRenewal(key, lockedBy: lock.token, until: deadline.nanoseconds)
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
        case .written(let stamp, _):
            cache.primaryBackup.acknowledged(key, stamp, by: owner)
        case .superseded(let stamp):
            cache.nearCache.dropNear(key, below: stamp)
        case .timedOut:
            throw cache.owner.unacknowledgedError
        default:
            return false
        }
        return true
    }
}
