internal import PeerCacheEngine

/// Implements reads and writes for a strict cache (`protocol.md, "Strict caches"`). The caller contacts a quorum of the key's voters
/// directly. The key's owner is involved only when a value has to be loaded.
struct StrictCache: Consistency, KeyHolder {
    let cache: UntypedCache
    let votes: VoteTable
    var cluster: Cluster { cache.cluster }
    var quorumSizes: QuorumSizes { votes.quorumSizes }

    // MARK: Attempts

    private static let minBackoff = Duration.milliseconds(5)
    private static let maxBackoff = Duration.milliseconds(100)

    private func voters(of hash: UInt64, _ routing: Routing) -> [PeerID] {
        let voterIDs = routing.replicas(hash, copies: quorumSizes.copies)
        return voterIDs.contains(cluster.me) ? [cluster.me] + voterIDs.filter { $0 != cluster.me } : voterIDs
    }

    private var quorumDeadline: Int64 { ClusterClock.monotonicNanoseconds &+ cluster.defaultTimeout.nanoseconds }

    /// Retries `attempt` with the key's current voters until it returns a result. Returns `nil` if the deadline passes first.
    private func withQuorumRetries<R>(
        on hash: UInt64,
        deadline: Int64,
        _ attempt: (Routing, [PeerID]) async throws -> R?
    ) async throws -> R? {
        var backoff = Self.minBackoff
        while true {
            let routing = cluster.routing
            let voters = voters(of: hash, routing)
            if cluster.isObserver {
                await cluster.connectIfNeeded(voters)
            }
            if voters.count >= quorumSizes.votersMin, let result = try await attempt(routing, voters) {
                return result
            }
            guard ClusterClock.monotonicNanoseconds < deadline else { return nil }
            // Back off to give the peers time to agree on the voters.
            try await ClusterClock.sleep(for: backoff)
            backoff = min(backoff * 2, Self.maxBackoff)
        }
    }

    private func noQuorum(to operation: String) -> EngineError {
        EngineError(
            .quorumUnavailable,
            "Cache \"\(cache.name)\": too few of the key's \(quorumSizes.copies) voters are reachable for a \(operation) quorum. Nothing was changed."
        )
    }

    // MARK: Reads

    func read(_ key: HashedKey, callerCanLoad: Bool) async throws -> ReadOutcome {
        guard let (outcome, _) = try await readByQuorum(key, responsesMin: quorumSizes.readFrom) else {
            cache.history.record(key.hash, .absent, .ownerLost)
            if cache.loader != nil || callerCanLoad {
                return try await cache.loadLocally(key, callerCanLoad: callerCanLoad)
            }
            throw noQuorum(to: "read")
        }
        guard case .miss(let known) = outcome else {
            guard case .hit(let found) = outcome else {
                return .found(nil)
            }
            if cache.isDue(key.hash, found) {
                requestRefresh(key, found.stamp)
            }
            return .found(found)
        }
        // Voters do not report the reason for a miss.
        cache.history.record(key.hash, .absent)
        guard cache.loader != nil || callerCanLoad else {
            return .found(nil)
        }
        let routing = cluster.routing
        guard let owner = routing.owner(key.hash) else {
            return try await loadLocally(key, known: known, callerCanLoad: callerCanLoad)
        }
        if owner == cluster.me {
            if let result = try cache.result(of: await cache.joinLoad(key, known: known, callerCanLoad: callerCanLoad)) {
                return result
            }
            return try await loadLocally(key, known: known, callerCanLoad: callerCanLoad)
        }
        let message = cache.message(.get(loadedBy: callerCanLoad ? .caller : .owner, known: known), key: key.bytes)
        let response = await cluster.call(owner, message, timeout: cache.remoteLoadTimeout, failsIfUnresponsive: true)
        cache.history.record(key.hash, ifMissed: response)
        switch response {
        case .value(let found, _, _):
            return .found(found)
        case .absent(_, _, let ttl):
            return cache.absentOutcome(ttlMilliseconds: ttl)
        case .load(let number, let old, let miss):
            return .lease(LoadLease(grantor: .remote(owner), number: number, old: old, miss: miss))
        case .unanswered(.unreachable), .unanswered(.closed), .unanswered(.timedOut):
            cache.history.record(key.hash, .absent, .ownerLost)
            fallthrough
        case .notOwner, .noLoader, .rejected(.valueTooLarge), .rejected(.shuttingDown):
            return try await loadLocally(key, known: known, callerCanLoad: callerCanLoad)
        default:
            throw cache.error(of: response, from: owner)
        }
    }

    /// Runs the local loader because the owner cannot load the key. If the loader fails, falls back to an expired value from one of the
    /// voters. That value must have the stamp `known`, which is the newest stamp that the quorum reported.
    private func loadLocally(_ key: HashedKey, known: Stamp, callerCanLoad: Bool) async throws -> ReadOutcome {
        do {
            return try await cache.loadLocally(key, callerCanLoad: callerCanLoad)
        } catch {
            guard cache.staleWindow > 0 else { throw error }
            for voter in voters(of: key.hash, cluster.routing) {
                var found: FoundValue?
                if voter == cluster.me {
                    found = cache.storedValue(key, orExpired: true)
                } else if case .found(let stored) = await cache.fetch(key, from: voter, timeout: cluster.defaultTimeout, orExpired: true) {
                    found = stored
                }
                guard let found, found.stamp == known else { continue }
                if found.ttlMilliseconds == 0 {
                    cache.counters.add(.expiredHits)
                }
                return .found(found)
            }
            throw error
        }
    }

    /// Always returns `nil`, because only a quorum could prove that an expired value is the newest.
    func expired(_ key: HashedKey) async -> FoundValue? {
        nil
    }

    /// Asks the key's owner to reload a value that is due for a refresh. Going through the owner lets all readers share one load.
    private func requestRefresh(_ key: HashedKey, _ stamp: Stamp) {
        guard let owner = cluster.routing.owner(key.hash) else { return }
        if owner == cluster.me {
            return cache.refresh(key, above: stamp)
        }
        cluster.post(cache.message(.refresh(above: stamp), key: key.bytes), to: owner)
    }

    /// Returns the local entry only if its stamp is `known`. That is the newest stamp that the voters reported to the reader.
    func cachedFallback(_ key: HashedKey, known: Stamp) -> CachedFallback? {
        guard key.withView(cache.storedInfo)?.stamp == known, let fallback = cache.cachedFallback(key) else { return nil }
        if case .value(let found) = fallback, found.stamp != known {
            return nil
        }
        return fallback
    }

    /// Leaves all keys to be read individually, because quorum reads are not batched.
    func readMany(_ keys: KeyList) async throws -> [BatchResult] {
        Array(repeating: .unresolved, count: keys.count)
    }

    /// Always returns `false`, because a single voter may have missed a write.
    func isLocalReplicaUsable(_ hash: UInt64) -> Bool {
        false
    }

    func readCached(_ key: HashedKey) async throws -> FoundValue? {
        guard let (outcome, _) = try await readByQuorum(key, responsesMin: quorumSizes.readFrom) else {
            throw noQuorum(to: "read")
        }
        return if case .hit(let found) = outcome {
            found
        } else {
            nil
        }
    }

    /// Reads a key, retrying until a quorum has responded.
    /// - Parameter responsesMin: The number of voters that must respond before the read can report a miss.
    /// - Returns: `nil` if no quorum was reached before the deadline.
    private func readByQuorum(_ key: HashedKey, responsesMin: Int) async throws -> (outcome: QuorumCall.Outcome, placement: UInt64)? {
        let deadline = quorumDeadline
        return try await withQuorumRetries(on: key.hash, deadline: deadline) { routing, voters in
            let read = QuorumRead(quorumSizes, voters: voters.count, responsesMin: responsesMin)
            let outcome = await QuorumCall(self, key, .read(read), voters: voters, placement: routing.digest, deadline: deadline).run()
            return switch outcome {
            case .hit, .miss:
                (outcome, routing.digest)
            case .cancelled:
                throw CancellationError()
            case .noQuorum, .stored, .dropped:
                nil
            }
        }
    }

    // MARK: Loads at the owner

    /// Loads a key on its owner. The owner first sends the lease's stamp to a quorum of voters. A write made during the load then gets a
    /// higher stamp, and wins over the loaded value. The loaded value is stored only if the placement has not changed during the load.
    func findOrLoad(_ key: HashedKey, lease: LoadToken) async -> LoadResult {
        var stamp = lease.stamp
        do {
            for _ in 0..<5 {
                // This read also moves the voters' clocks past the lease's stamp, because every frame carries this peer's clock.
                guard let (outcome, placement) = try await readByQuorum(key, responsesMin: quorumSizes.leaseQuorum) else { break }
                switch outcome {
                case .hit(let found) where found.stamp > lease.replaced:
                    return .value(LoadedValue(found))
                case .miss(let highest) where highest >= stamp:
                    stamp = cluster.makeStamp(above: highest)
                default:
                    return await cache.loadFromSource(key, lease: lease.stamp, storedAs: stamp) {
                        newest(key, outcome)
                    } fill: {
                        await fill($0, to: key, stamp, placement: placement)
                    } ?? .absent()
                }
            }
            // There is no quorum, or the key is being written constantly. Do not store the loaded value, because it may already be stale.
            return await cache.loadFromSource(key, lease: lease.stamp, storedAs: stamp, fill: { _ in false }) ?? .notServing
        } catch {
            return .failed(error)
        }
    }

    /// Returns the old value that a load will replace. After a miss, this is the expired local value, unless a voter has a newer stamp.
    private func newest(_ key: HashedKey, _ outcome: QuorumCall.Outcome) -> FoundValue? {
        switch outcome {
        case .hit(let found):
            found
        case .miss(let known):
            if case .value(let found) = cachedFallback(key, known: known) {
                found
            } else {
                nil
            }
        default:
            nil
        }
    }

    private func fill(_ content: Content, to key: HashedKey, _ lease: Stamp, placement: UInt64) async -> Bool {
        let routing = cluster.routing
        let voters = voters(of: key.hash, routing)
        guard routing.digest == placement else { return false }
        let write = QuorumWrite(quorumSizes, voters: voters.count, stamp: lease)
        let outcome = await QuorumCall(
            self,
            key,
            .write(write, content),
            voters: voters,
            placement: placement,
            deadline: quorumDeadline
        ).run()
        if case .stored = outcome {
            return true
        }
        cache.counters.add(.fillsForgotten)
        return false
    }

    // MARK: Writes

    /// Writes to a quorum. A retry reuses the first attempt's stamp, because a new stamp could overwrite a write made between the attempts.
    func write(_ content: Content, to key: HashedKey) async throws -> WriteReceipt {
        let deadline = quorumDeadline
        var firstStamp: Stamp?
        let stored = try await withQuorumRetries(on: key.hash, deadline: deadline) { routing, voters -> Stamp? in
            let write = QuorumWrite(quorumSizes, voters: voters.count, stamp: firstStamp)
            let outcome = await QuorumCall(
                self,
                key,
                .write(write, content),
                voters: voters,
                placement: routing.digest,
                deadline: deadline
            ).run()
            switch outcome {
            case .stored(let stamp):
                return stamp
            case .dropped:
                throw EngineError(
                    .indeterminate,
                    "Cache \"\(cache.name)\": fewer than \(quorumSizes.ackedBy) voters stored the value (memory is full, the value expired, or "
                        + "the cache is not registered there). Reads may return the new value, the previous one, or a miss."
                )
            case .noQuorum(let stamp):
                firstStamp = stamp ?? firstStamp
            case .cancelled:
                throw CancellationError()
            case .hit, .miss:
                break
            }
            return nil
        }
        if let stored {
            cache.dropNear(key, below: stored)
            return WriteReceipt(stamp: stored, isCacheable: false)
        }
        if firstStamp == nil {
            throw noQuorum(to: "write")
        }
        throw EngineError(
            .indeterminate,
            "Fewer than \(quorumSizes.ackedBy) voters acknowledged the write in time. It may take effect now, later or never."
        )
    }

    /// Always throws. An update would be a quorum read and then a quorum write, and voters cannot detect another write between the two.
    func update<Result>(_ key: HashedKey, _ decide: (FoundValue?) throws -> (UpdateAction, Result)) async throws -> Result {
        throw cache.updateUnsupportedError
    }

    // MARK: Local votes

    func hasSlot(_ hash: UInt64) -> Bool {
        cache.store.isStored(Slot(hash: hash))
    }

    /// Answers a quorum read that this peer started itself. Returns `nil` if this peer does not vote on the slot.
    func vote(_ key: HashedKey, placement: UInt64, withValue: Bool) -> VoterState? {
        guard votes.contains(key.slot, placement: placement) else { return nil }
        let found = withValue ? cache.storedValue(key) : nil
        let state = found.flatMap { VoterState(.value($0), cache) } ?? VoterState(key.withView(localState), found: nil)
        return votes.contains(key.slot, placement: placement) ? state : nil
    }

    /// Stores a quorum write that this peer started itself. Returns `nil` if the write does not count as a vote.
    func vote(_ content: Content, to key: HashedKey, stamp: Stamp, placement: UInt64) -> ResponseStatus? {
        let wasVoting = votes.contains(key.slot, placement: placement)
        let result = key.withView { key in content.withView { store($0, to: key, stamp: stamp) } }
        return wasVoting && votes.contains(key.slot, placement: placement) ? ResponseStatus(result) : nil
    }

    /// Returns the key's state in the local store, without its value.
    func localState(_ key: KeyView) -> QuorumRead.Response {
        guard let info = cache.store.entryInfoWithVersion(cache.id(key.hash), key.bytes.bytes) else {
            return .init(latestKnownStamp: cache.latestKnownStamp(key), hasEntry: false)
        }
        return .init(
            latestKnownStamp: info.stamp,
            hasEntry: true,
            isTombstone: info.isTombstone || cluster.hasExpired(info.withoutStaleWindow(cache.staleWindow).expiry),
            version: info.sourceVersion
        )
    }

    /// Applies a stamped write to the local store, and invalidates the near-cache entry.
    func store(_ content: ContentView, to key: KeyView, stamp: Stamp) -> WriteResult {
        defer { cache.dropNear(key, below: cache.nearInvalidationStamp(key.hash, stamp)) }
        return cache.apply(content, to: key, stamp: stamp)
    }
}
