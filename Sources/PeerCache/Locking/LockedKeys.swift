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
        var owner: PeerID?
        /// The source that served the value. It is set only in a strict cache.
        fileprivate var source = ValueSource.absent
    }

    /// The error for values whose total size exceeds the caller's limit.
    package struct TooLarge: Error {}

    /// The error for a lock that an owner cannot grant now. Before it retries, the caller must release its locks in all caches, because a
    /// placement change may be waiting for those locks.
    private struct Refused: Error {
        let deadline: MonotonicTime
        /// The error to throw if the deadline leaves no time for a retry.
        let finalError: PeerCacheError
    }

    /// How long after the lock deadline a caller may still start writing (see ``ByteCache/lock(_:_:valueBytesMax:until:)``). Locks stay
    /// valid for a grace period after that deadline. The writes must start in its first half, so that they have time to finish.
    package static let commitDelayMax = KeyLock.gracePeriod / 2

    private static let retryDelay = Duration.milliseconds(10)

    package private(set) var entries: [[UInt8]: Entry] = [:]
    let cache: UntypedCache
    let lock: KeyLock
    /// The keys that we have asked each peer to lock. If a request got no reply, its keys are still listed, because they may be locked.
    private(set) var requestedKeys: [PeerID: Set<[UInt8]>] = [:]
    /// The monotonic time just before the first lock request.
    private let startedAt: MonotonicTime
    /// The cluster's time just before the first lock request.
    private let startStamp: Stamp
    var cluster: Cluster { cache.cluster }

    /// Whether a lock may have expired early. An owner expires locks early if it has to move keys to another peer (see ``PlacementGate``).
    /// If this is true, the values may be inconsistent and the caller must discard them.
    package var mayHaveExpiredEarly: Bool {
        guard lock.locksKeys, cache.strictSupport == nil else { return false }
        let gate = cache.owner.writes.gate
        let timeout = gate.timeouts.withLock { $0.idle }
        let elapsed = ClusterClock.monotonicNow - startedAt
        return elapsed >= timeout && gate.hasChanged(since: startStamp)
    }

    // MARK: Locking

    /// Runs `body`, and runs it again whenever an owner refuses a lock. Gives up when the lock deadline has passed.
    /// - Parameter body: Calls ``ByteCache/lock(_:_:valueBytesMax:until:)``, and must release all of its locks if that throws.
    package static func retrying<Result>(_ body: () async throws -> Result) async throws -> Result {
        while true {
            do {
                return try await body()
            } catch let refused as Refused {
                try await ClusterClock.sleep(for: retryDelay)
                guard ClusterClock.monotonicNow < refused.deadline else { throw refused.finalError }
            }
        }
    }

    /// Locks and reads the keys. Returns nil, with no key locked, if an owner does not support locks.
    init?(_ keys: [HashedKey], of cache: UntypedCache, _ mode: Mode, valueBytesMax: Int?, deadline: MonotonicTime) async throws {
        self.cache = cache
        startedAt = ClusterClock.monotonicNow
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
                // Start over if one of the first locks may have expired while the others were being taken.
                if isComplete, mayHaveExpiredEarly {
                    throw Refused(deadline: lock.deadline, finalError: lockError)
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
        case retry(RefusalReason?)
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
                guard ClusterClock.monotonicNow < lock.deadline else { throw lockError }
                if cluster.health.shouldAvoid(owner, under: .unlessUnresponsive()) {
                    throw lockError
                }
                let batch = KeyBatch(prefixOf: rest)
                let fences = batch.keys.map(cache.fences.invalidationFence)
                if lock.locksKeys {
                    requestedKeys[owner, default: []].formUnion(batch.keys.map(\.bytes))
                }
                switch try await request(batch, from: owner, routing, withValues: valueBytesMax != nil) {
                case .unsupported:
                    return false
                case .retry where cluster.health.isCutOff:
                    throw lockError
                case .retry(let reason):
                    throw Refused(deadline: lock.deadline, finalError: error(for: Refusal(by: owner, reason: reason)))
                case .locked(let reply):
                    addEntries(from: reply, for: batch, fences: fences, owner: owner)
                    bytes += reply.values.reduce(0) { $0 + ($1.found?.bytes.readableBytes ?? 0) }
                    if let valueBytesMax, bytes > valueBytesMax {
                        throw TooLarge()
                    }
                    // The owner may have locked only the first keys of the batch. The next request asks for the others.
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
            guard try await voters.acquire(keys, at: voter, lock) else { throw lockError }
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
        guard !lock.hasExpired(at: ClusterClock.monotonicNow) else { throw lockError }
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
        guard !values.isEmpty else { return .retry(OwnerLocks(cache: cache).refusalReason(for: batch.keys)) }
        return .locked(LockReply(valueBytesMax: cluster.valueBytesMax, values: values))
    }

    private func requestRemotely(_ batch: KeyBatch, from owner: PeerID, _ routing: Routing, withValues: Bool) async throws -> Attempt {
        let wait = max(.zero, lock.deadline - ClusterClock.monotonicNow)
        let timeout = RequestTimeout((wait + KeyLock.replyTime).duration)
        let request = Request.lock(
            token: lock.token,
            wait: wait.roundedDownToMilliseconds,
            isReadOnly: lock.isReadOnly,
            wantsValues: withValues
        )
        let message = cache.descriptor.message(request, body: batch.encoded)

        switch await cluster.call(owner, message, timeout: timeout, waiting: .unlessUnresponsive(orSickAfter: lock.deadline)) {
        case .body(let body):
            guard let reply = LockReply(decoding: body), (1...batch.keys.count).contains(reply.values.count) else {
                throw PeerCacheError(.peerUnreachable, "peer \(owner) sent a malformed reply to a lock request")
            }
            return await fetchOmittedValues(of: reply, for: batch, from: owner)
        case .rejected(.unsupported):
            return .unsupported
        case .rejected(.shuttingDown), .unanswered:
            return .retry(nil)
        case .notOwner(let placement, let reason):
            _ = KeyRouter(cluster: cluster).refused(under: placement, by: owner, routing)
            return .retry(reason)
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
                return .retry(nil)
            }
        }
        return .locked(reply)
    }

    private var lockError: PeerCacheError {
        var event = "timed out locking the keys, because they are in use or their owner is unavailable"
        if cluster.health.isCutOff {
            event = "the keys' owner is unavailable"
        }
        return PeerCacheError(.overloaded, cluster.explain("cache \"\(cache.name)\": \(event). Nothing was written."))
    }

    private func error(for refusal: Refusal) -> PeerCacheError {
        guard refusal.reason != nil else { return lockError }
        return PeerCacheError(.overloaded, cluster.explain("cache \"\(cache.name)\": \(cluster.describe(refusal)). Nothing was written."))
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

    func release(_ keys: [HashedKey], at owner: PeerID) {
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
}
