// The caller's side of reads and writes. An operation starts in `UntypedCache`. Unless the cache is strict, ``PrimaryBackupCache`` then
// uses ``KeyClient`` to route it to the key's owner. The owner's side is in `OwnerReads.swift` and `OwnerWrites.swift`.

extension UntypedCache {
    /// Reads a key. The value may come from the local store, from another peer or from the loader. Returns `nil` if the key has no value.
    ///
    /// - Parameter undecodable: The stamp of a value that the caller could not decode. If the key still has it, a load replaces it.
    /// - Throws: The loader's error if the loader ran in this process, and otherwise ``EngineError`` or `CancellationError`.
    package func read(_ key: HashedKey, replacing undecodable: Stamp? = nil) async throws -> FoundValue? {
        let found: FoundValue?
        var reason: WireMiss? = undecodable == nil ? nil : .undecodable
        let recorder = beginRecordedRead()
        switch try await outcome(key, callerCanLoad: false, replacing: undecodable) {
        case .found(let stored):
            if let recorder, let stored {
                found = await renewedInput(stored, of: key, for: recorder)
            } else {
                found = stored
            }
        // The owner has no loader, so it has granted the lease to this peer.
        case .lease(let lease):
            reason = reason ?? lease.miss
            found = try await load(key, under: lease, replacing: undecodable)
        }
        recordRead(key, found?.source ?? .absent, reason)
        if let recorder, found == nil, loader == nil {
            await recorder.limitToCachedAbsence(of: key, in: self)
        }
        recorder?.endRead(of: key.hash, in: self, found)
        return found
    }

    /// Reads a key for a caller that has its own way to load it. On a miss, the caller may receive the lease and must then load the key.
    /// - Parameter undecodable: The stamp of a value that the caller could not decode. If the key still has it, a load replaces it.
    package func readOrLease(_ key: HashedKey, replacing undecodable: Stamp? = nil) async throws -> ReadOutcome {
        let outcome = try await outcome(key, callerCanLoad: true, replacing: undecodable)
        switch outcome {
        case .found(let found):
            recordRead(key, found?.source ?? .absent)
        case .lease(let lease):
            recordRead(key, .loaded, undecodable == nil ? lease.miss : .undecodable)
        }
        return outcome
    }

    /// Reads a key without loading it. The result is not near-cached, because the owner sends no invalidations for this kind of read.
    package func readStored(_ key: HashedKey) async throws -> FoundValue? {
        let recorder = beginRecordedRead()
        let found = try await readCachedUncounted(key)
        recordRead(key, found?.source ?? .absent)
        if let recorder, found == nil {
            await recorder.limitToCachedAbsence(of: key, in: self)
        }
        recorder?.endRead(of: key.hash, in: self, found)
        return found
    }

    package func readCachedUncounted(_ key: HashedKey) async throws -> FoundValue? {
        let isPending = pendingRemovals.covers(key, of: self)
        let fence = invalidationFence(for: key)
        var found = isPending ? nil : try await consistency.readCached(key)
        if let value = found, isInvalidated(value, of: key, by: fence) {
            found = nil
        }
        found?.isCacheable = false
        return found
    }

    @inline(__always)
    private func outcome(_ key: HashedKey, callerCanLoad: Bool, replacing undecodable: Stamp?) async throws -> ReadOutcome {
        if let nested = NestedBatchRead(self) {
            return try await nested.read(key, callerCanLoad: callerCanLoad, replacing: undecodable)
        }
        return try await sharedOutcome(key, callerCanLoad: callerCanLoad, replacing: undecodable)
    }

    /// Reads a key. If the key has to be loaded, all of its readers share one load.
    @inline(__always)
    func sharedOutcome(_ key: HashedKey, callerCanLoad: Bool, replacing undecodable: Stamp? = nil) async throws -> ReadOutcome {
        if !pendingRemovals.covers(key, of: self) {
            let fence = invalidationFence(for: key)
            var outcome = try await consistency.read(key, callerCanLoad: callerCanLoad)
            if let undecodable, case .found(let found?) = outcome, found.stamp == undecodable {
                outcome = try await readReplacement(of: found, key, callerCanLoad: callerCanLoad)
            }
            guard let value = outcome.value, isInvalidated(value, of: key, by: fence) else { return outcome }
            if case .lease(let lease) = outcome {
                _ = await end(lease, of: key, .abandoned)
            }
        }
        history.record(key.hash, .absent)
        return try await loadLocally(key, callerCanLoad: callerCanLoad)
    }

    /// Writes a value. If the value is too large, this removes the key and then throws, so that reads do not return the old value.
    package func set(_ value: ByteBuffer, ttl: Duration?, tags: ValueTags = .empty, under key: HashedKey) async throws -> WriteReceipt {
        let deadline = ClusterClock.monotonicNanoseconds + cluster.callTimeout
        do {
            try checkSize(value)
            counters.add(.sets)
            let sequenceNumber = pendingRemovals.sequenceNumber
            return try await changing(.keys([key.hash])) {
                let written = try await consistency.write(.value(value, ttl: ttl, isFill: false, tags: tags), to: key)
                pendingRemovals.discard(key, of: self, upTo: sequenceNumber)
                return written
            }
        } catch let error as any CodedError where error.kind == .valueTooLarge {
            _ = try await Deadline.limit(to: deadline) {
                try await changing(.keys([key.hash])) { try await consistency.write(removal(by: value), to: key) }
            }
            throw error
        }
    }

    package func remove(_ key: HashedKey, version: UInt64? = nil) async throws -> WriteReceipt {
        counters.add(.removes)
        let sequenceNumber = pendingRemovals.sequenceNumber
        return try await changing(.keys([key.hash])) {
            let written = try await consistency.write(.tombstone(version: version), to: key)
            pendingRemovals.discard(key, of: self, upTo: sequenceNumber)
            return written
        }
    }
}

/// Routes an operation to the key's owner. If that owner fails, it retries at the new owner. ``CallerOperation`` decides each step.
package struct KeyClient {
    /// The cluster that receives the requests. It is either the cache's own cluster or the cluster of another region.
    package let cluster: Cluster

    package init(cluster: Cluster) {
        self.cluster = cluster
    }

    package enum Attempt<Result> {
        case done(Result)
        /// - Parameter error: The error to throw if this was the last attempt. A read does not throw it, but falls back on the loader.
        case failed(CallerOperation.Event, (any Error)? = nil)
    }

    /// - Parameter attempt: Performs one step. A step is a request to the owner, but reads can also fall back on replicas or the loader.
    package func run<Result>(
        _ kind: CallerOperation.Kind,
        _ hash: UInt64,
        _ attempt: (CallerOperation.Step, Routing, Deadline) async throws -> Attempt<Result>
    ) async throws -> Result {
        let timeout = cluster.defaultTimeout.nanoseconds
        var now = ClusterClock.monotonicNanoseconds
        var operation = CallerOperation(kind, timeout: timeout, now: now, limit: Deadline.limit)
        var event = CallerOperation.Event.started
        let deadline = cluster.makeDeadline(at: operation.deadline)
        var digest: UInt64 = 0
        var lastError: (any Error)?
        while true {
            let routing = cluster.routing
            let owner = routing.owner(hash)
            let step = operation.next(after: event, owner: owner, now: now)
            switch step {
            case .send, .readReplicas, .load:
                digest = routing.digest
                do {
                    switch try await attempt(step, routing, deadline) {
                    case .done(let result):
                        return result
                    case .failed(let next, let error):
                        event = next
                        lastError = error
                    }
                } catch {
                    throw operation.isAmbiguous ? Self.indeterminate(error) : error
                }
            case .wait(let other, let nanoseconds):
                event = .waited(
                    wasSignalled: await cluster.waitForConnection(to: other, orChangeOf: digest, within: .nanoseconds(nanoseconds))
                )
                try Task.checkCancellation()
            case .fail:
                let error: any Error = owner == nil ? noOwnerError : lastError ?? noOwnerError
                throw operation.isAmbiguous ? Self.indeterminate(error) : error
            }
            now = ClusterClock.monotonicNanoseconds
        }
    }

    /// Converts an error to `.indeterminate`, for a write whose earlier attempt may have taken effect.
    package static func indeterminate(_ error: any Error) -> any Error {
        guard let kind = error.coded?.kind, kind != .indeterminate else { return error }
        return EngineError(.indeterminate, "An earlier attempt got no response and may have taken effect.", underlying: error)
    }

    package var noOwnerError: EngineError {
        EngineError(
            .peerUnreachable,
            cluster.isObserver
                ? "This observer has not found any peer of the cluster. Check `discovery`."
                : "No peer owns any slots. All peers have weight 0 or are leaving, or this peer is rejoining the cluster."
        )
    }

    /// Handles a `notOwner` response. If the other peer has a different placement, the two synchronize their member lists.
    package func refused(under placement: UInt64, by other: PeerID, _ routing: Routing) -> CallerOperation.Event {
        let hasSamePlacement = placement == routing.digest
        if !hasSamePlacement {
            cluster.synchronize(with: other)
        }
        return .refused(hasSamePlacement: hasSamePlacement)
    }
}

/// The caller's side of a primary-backup cache, in which a key's owner serves its reads and orders its writes
/// (`protocol.md, "Primary-backup caches"`). ``KeyOwner`` is the owner's side.
package struct PrimaryBackupCache: Consistency {
    package let cache: UntypedCache
    package var cluster: Cluster { cache.cluster }
    var client: KeyClient { KeyClient(cluster: cluster) }

    package init(cache: UntypedCache) {
        self.cache = cache
    }
}

// MARK: Reads

extension PrimaryBackupCache {
    /// Reads a key at its owner. If the owner is unresponsive, this falls back on the other replicas and then on the local loader.
    package func read(_ key: HashedKey, callerCanLoad: Bool) async throws -> ReadOutcome {
        let kind = CallerOperation.Kind.read(loads: cache.loader != nil || callerCanLoad, waitsForOwner: !callerCanLoad && requiresResponse)
        return try await client.run(kind, key.hash) { step, routing, deadline -> KeyClient.Attempt<ReadOutcome> in
            switch step {
            case .send(let owner) where owner == routing.me:
                return try await readAsOwner(key, callerCanLoad: callerCanLoad)
            case .send(let owner):
                return try await read(key, at: owner, routing, callerCanLoad: callerCanLoad, deadline)
            case .readReplicas(let unresponsive):
                if let found = try await readFromReplicas(key, routing, unresponsive: unresponsive, deadline: deadline) {
                    return .done(.found(found))
                }
                return .failed(.missedAtReplicas(wasOwnerConnected: cluster.isRecentlyConnected(unresponsive)))
            case .load, .wait, .fail:
                if cluster.isObserver, cache.loader == nil, !callerCanLoad, routing.placement.isEmpty {
                    throw client.noOwnerError
                }
                cache.history.record(key.hash, .absent, .ownerLost)
                if !callerCanLoad {
                    try checkAnswered()
                }
                return .done(try await loadLocally(key, callerCanLoad: callerCanLoad))
            }
        }
    }

    /// Whether a read throws instead of returning a miss when no replica responds.
    private var requiresResponse: Bool { cache.throwsIfUnreachable && cache.loader == nil }

    /// Handles a miss that no replica has confirmed. It throws if the cache requires a response, and otherwise counts the miss.
    private func checkAnswered() throws {
        if requiresResponse {
            throw EngineError(.peerUnreachable, "Cache \"\(cache.name)\": no replica of the key responded.")
        }
        cache.activeRecorder?.distrust()
        if cache.loader == nil {
            cache.unansweredReads.add(1, ordering: .relaxed)
        }
    }

    private func readAsOwner(_ key: HashedKey, callerCanLoad: Bool) async throws -> KeyClient.Attempt<ReadOutcome> {
        switch cache.owner.read(key.hash, cluster.routing, callerCanLoad: callerCanLoad, lookUp: { cache.owner.storedValue(key) }) {
        case .found(let found):
            return .done(.found(found))
        case .absent:
            return .done(.found(nil))
        case .takingOver:
            let found = await withCheckedContinuation { continuation in
                cache.owner.readFromTakeoverSource(key) { continuation.resume(returning: $0) }
            }
            if let found {
                return .done(.found(found))
            }
            fallthrough
        case .refused:
            return notServing(canLoad: callerCanLoad || cache.loader != nil)
        case .needsLoad:
            break
        }
        let load = await cache.joinLoad(key, callerCanLoad: callerCanLoad)
        if case .tooLarge = load {
            return .done(try await cache.loadLocally(key, callerCanLoad: callerCanLoad))
        }
        return try cache.result(of: load).map { .done($0) } ?? notServing(canLoad: callerCanLoad || cache.loader != nil)
    }

    private func read(
        _ key: HashedKey,
        at owner: PeerID,
        _ routing: Routing,
        callerCanLoad: Bool,
        _ deadline: Deadline
    ) async throws -> KeyClient.Attempt<ReadOutcome> {
        let loader: Request.Loader = callerCanLoad ? .caller : cache.loader == nil ? .owner : .callerIfOwnerCannot
        // An owner without a loader may still be slow, because it can be waiting for another caller's `getOrLoad`. So allow the full load
        // timeout. The shorter request deadline applies only if the owner becomes unresponsive.
        var callTimeout = cache.remoteLoadTimeout
        if loader == .owner {
            callTimeout.silenceDeadline = deadline.nanoseconds
        }
        let message = cache.message(.get(loadedBy: loader, usesNear: cache.usesNear), key: key.bytes)
        let response = await cluster.call(owner, message, timeout: callTimeout, failsIfUnresponsive: true)
        cache.history.record(key.hash, ifMissed: response)
        switch response {
        case .value(var found, let nearNumber, _):
            found.isCacheable = cache.usesNear && cache.coherence.mayCache(nearNumber, from: owner)
            return .done(.found(found))
        case .absent(_, _, let ttl):
            return .done(cache.absentOutcome(ttlMilliseconds: ttl))
        case .load(let number, let old, let miss):
            return .done(.lease(LoadLease(grantor: .remote(owner), number: number, old: old, miss: miss)))
        case .notOwner(let placement):
            return .failed(client.refused(under: placement, by: owner, routing))
        // An owner that is shutting down will soon have a successor.
        case .rejected(.shuttingDown) where requiresResponse && !callerCanLoad:
            return .failed(.refused(hasSamePlacement: true))
        case .noLoader, .rejected(.valueTooLarge), .rejected(.shuttingDown):
            return .done(try await loadLocally(key, callerCanLoad: callerCanLoad))
        default:
            return .failed(.unanswered(try unansweredReason(response, of: owner)))
        }
    }

    /// Reads a key without loading it. This sends a `readForUpdate` request, which never triggers a load in any version of PeerCache.
    package func readCached(_ key: HashedKey) async throws -> FoundValue? {
        try await client.run(.read(loads: false, waitsForOwner: requiresResponse), key.hash) {
            step,
            routing,
            deadline -> KeyClient.Attempt<FoundValue?> in
            switch step {
            case .send(let owner) where owner == routing.me:
                guard let versioned = await cache.owner.readForUpdate(at: key) else { return notServing() }
                return .done(versioned.found)
            case .send(let owner):
                return try await readStored(key, at: owner, routing, deadline)
            case .readReplicas(let unresponsive):
                if let found = try await readFromReplicas(key, routing, unresponsive: unresponsive, deadline: deadline) {
                    return .done(found)
                }
                return .failed(.missedAtReplicas(wasOwnerConnected: cluster.isRecentlyConnected(unresponsive)))
            case .load, .wait, .fail:
                if cluster.tasks.isStopped {
                    throw EngineError(.shuttingDown, "The peer has stopped.")
                }
                if cluster.isObserver, routing.placement.isEmpty {
                    throw client.noOwnerError
                }
                try checkAnswered()
                return .done(nil)
            }
        }
    }

    private func readStored(
        _ key: HashedKey,
        at owner: PeerID,
        _ routing: Routing,
        _ deadline: Deadline
    ) async throws -> KeyClient.Attempt<FoundValue?> {
        let message = cache.message(.readForUpdate(isReadOnly: true, wantsUpdateLock: false), key: key.bytes)
        switch await cluster.call(owner, message, timeout: RequestTimeout(deadline), failsIfUnresponsive: true) {
        case .versionedValue(let versioned):
            releaseUpdateLock(versioned, of: key, to: owner)
            return .done(versioned.found)
        case .noLoader:
            return .done(nil)  // The owner does not know the cache, so it has stored nothing.
        case .rejected(.conflict):
            return .failed(.conflict)
        case .notOwner(let placement):
            return .failed(client.refused(under: placement, by: owner, routing))
        case .rejected(.shuttingDown):
            return .failed(.refused(hasSamePlacement: true))  // The owner will soon have a successor.
        case let response:
            return .failed(.unanswered(try unansweredReason(response, of: owner)))
        }
    }

    /// Runs the local loader because no other peer can provide the value. If the loader fails, this returns a replica's expired value.
    private func loadLocally(_ key: HashedKey, callerCanLoad: Bool) async throws -> ReadOutcome {
        do {
            return try await cache.loadLocally(key, callerCanLoad: callerCanLoad)
        } catch {
            guard let found = await expired(key) else { throw error }
            return .found(found)
        }
    }

    package func expired(_ key: HashedKey) async -> FoundValue? {
        guard cache.staleWindow > 0,
            let found = try? await readFromReplicas(key, cluster.routing, orExpired: true, deadline: cluster.makeDeadline())
        else { return nil }
        if found.ttlMilliseconds == 0 {
            cache.counters.add(.expiredHits)
        }
        return found
    }

    /// Reads a key from its replicas when the owner is unresponsive. Replicas return only stored values and never load.
    /// - Parameters:
    ///   - unresponsive: The unresponsive owner to skip, or `nil` to try the owner too.
    ///   - orExpired: Whether to accept an expired value.
    private func readFromReplicas(
        _ key: HashedKey,
        _ routing: Routing,
        unresponsive: PeerID? = nil,
        orExpired: Bool = false,
        deadline: Deadline
    ) async throws -> FoundValue? {
        if let unresponsive {
            cluster.logger.debug(
                "Key owner is not responding",
                metadata: [LogKey.peer.rawValue: "\(unresponsive)", LogKey.cache.rawValue: "\(cache.name)"]
            )
        }
        let message = cache.message(.getFromReplica(allowsExpired: orExpired), key: key.bytes)
        let owner = unresponsive ?? routing.owner(key.hash)
        // A replica may have missed an invalidation whose derived values are already removed, so only the owner can provide an input.
        let isInput = cache.activeRecorder != nil
        for replica in routing.replicas(key.hash, copies: cache.copies) where replica != unresponsive && (!isInput || replica == owner) {
            var found: FoundValue?
            if replica == routing.me {
                // A peer that has not been connected to the owner recently may have missed removals, so it must not use its local entry.
                let isCurrent = owner.map { $0 == cluster.me || cluster.isRecentlyConnected($0) } ?? true
                if cache.owner.isLocalReplicaUsable(key.hash), isCurrent {
                    found = cache.storedValue(key, orExpired: orExpired)
                }
            } else if case .value(let value, _, _) = await cluster.call(
                replica,
                message,
                timeout: RequestTimeout(deadline),
                failsIfUnresponsive: true
            ) {
                found = value
            }
            if var found {
                found.source = .fallback  // This also applies to a value from the local store.
                found.isCacheable = false  // A replica may lag behind its unresponsive owner.
                return found
            }
            try Task.checkCancellation()
        }
        return nil
    }
}

// MARK: Writes

extension PrimaryBackupCache {
    package func write(_ content: Content, to key: HashedKey) async throws -> WriteReceipt {
        try await write(content, to: key, olderThan: nil)
    }

    /// - Parameter written: `nil` for an ordinary write. A journal replay passes its write's stamp, and removes only older entries.
    @inline(__always)
    package func write(_ content: Content, to key: HashedKey, olderThan written: Stamp?) async throws -> WriteReceipt {
        try await client.run(.write, key.hash) { step, routing, deadline -> KeyClient.Attempt<WriteReceipt> in
            guard case .send(let owner) = step else {
                return .failed(.refused(hasSamePlacement: true), notServingError)
            }
            guard owner == routing.me else {
                if written == nil {
                    cache.dropNear(key, below: nil)
                }
                return try await write(content, to: key, olderThan: written, at: owner, routing, deadline)
            }
            let stored = try await cache.owner.write(KeyOwner.Write(content: content, olderThan: written), to: key, deadline: deadline)
            if stored.step == .refuse {
                return notServing()
            }
            return .done(WriteReceipt(stamp: stored.stamp, isCacheable: stored.status == .ok && cache.replicator.isServing(key.hash)))
        }
    }

    private func write(
        _ content: Content,
        to key: HashedKey,
        olderThan written: Stamp?,
        at owner: PeerID,
        _ routing: Routing,
        _ deadline: Deadline
    ) async throws -> KeyClient.Attempt<WriteReceipt> {
        if cache.replicator.lease.isCutOff(from: owner) {
            return notServing()
        }
        let response = await cache.writes.fence.attempt(at: cluster.clock) { start, fence in
            let request = written.map { Request.removeOlder(than: $0) } ?? .write(start: start, fence: fence, usesNear: cache.usesNear)
            return await cluster.call(owner, cache.message(request, key: key.bytes, content: content), timeout: RequestTimeout(deadline))
        }
        switch response {
        case .written(let stamp, let nearNumber):
            if written == nil {
                acknowledged(key, stamp, by: owner)
            }
            return .done(WriteReceipt(stamp: stamp, isCacheable: cache.usesNear && cache.coherence.mayCache(nearNumber, from: owner)))
        case .superseded(let stamp):
            cache.dropNear(key, below: stamp)
            return .done(WriteReceipt(stamp: stamp, isCacheable: false))
        case .notOwner(let placement):
            return .failed(client.refused(under: placement, by: owner, routing), notServingError)
        case .rejected(.tooLate):
            return .failed(.tooLate, expiredError(for: owner))
        case .timedOut:
            throw cache.owner.unacknowledgedError
        default:
            return try unanswered(response, by: owner, mayHaveWritten: true)
        }
    }

    /// Invalidates the near-cache entry after a remote owner has acknowledged a write, and journals the write if necessary.
    package func acknowledged(_ key: HashedKey, _ stamp: Stamp, by owner: PeerID) {
        cache.dropNear(key, below: stamp)
        if CallerJournal.isNeeded(ackedBy: cache.ackedBy, copies: cache.copies) {
            cache.writes.journal.record(key, of: cache, stamp, at: owner)
        }
    }
}

// MARK: Errors

extension PrimaryBackupCache {
    /// Returns why the owner has not answered, or throws if the response ends the operation.
    private func unansweredReason(_ response: Response, of owner: PeerID) throws -> CallerOperation.TransportFailure {
        switch response {
        case .unanswered(.unreachable):
            .unreachable
        case .unanswered(.closed):
            .closed
        case .unanswered(.timedOut):
            .timedOut
        default:
            throw cache.error(of: response, from: owner)
        }
    }

    /// - Parameter mayHaveWritten: Whether the unanswered request was one that modifies the key.
    package func unanswered<Result>(_ response: Response, by owner: PeerID, mayHaveWritten: Bool) throws -> KeyClient.Attempt<Result> {
        let reason = try unansweredReason(response, of: owner)
        let mayHaveWritten = mayHaveWritten && reason != .unreachable
        let failure: PeerCallError? =
            if case .unanswered(let failure) = response {
                failure
            } else {
                nil
            }
        guard !cluster.tasks.isStopped else {
            guard mayHaveWritten else {
                throw EngineError(.shuttingDown, "The peer has stopped.")
            }
            throw EngineError(
                .indeterminate,
                "This peer stopped before the key's owner (peer \(owner)) acknowledged the write.",
                underlying: failure
            )
        }
        let error =
            mayHaveWritten
            ? EngineError(.indeterminate, "The key's owner (peer \(owner)) did not acknowledge the write.", underlying: failure)
            : EngineError(.peerUnreachable, "The key's owner (peer \(owner)) is unreachable, and no other peer has taken over.")
        return .failed(.unanswered(reason, mayHaveWritten: mayHaveWritten), error)
    }

    private func expiredError(for owner: PeerID) -> EngineError {
        EngineError(
            .peerUnreachable,
            "The key's owner (peer \(owner)) read the request after requestTimeout (\(cluster.requestTimeout)) had passed, or the clocks "
                + "of the two peers differ by that much."
        )
    }

    /// Returns a failed attempt for a key that this peer owns but cannot serve right now. The caller retries if a takeover is running or
    /// the ownership lease has lapsed. The caller does not retry if this peer has not joined its cluster yet, because `prepare` has already
    /// waited for the peer to join.
    func notServing<Result>(canLoad: Bool = false) -> KeyClient.Attempt<Result> {
        let error = EngineError(.peerUnreachable, "This peer is not in contact with a majority of its cluster. Nothing was changed.")
        guard cache.replicator.lease.hasLapsed else {
            return .failed(.refused(hasSamePlacement: true), cache.replicator.lease.allowsWrites ? notServingError : error)
        }
        return .failed(canLoad || !cluster.lifecycle.hasJoined ? .notAuthoritative : .refused(hasSamePlacement: true), error)
    }

    package var notServingError: EngineError {
        EngineError(.peerUnreachable, "The key was locked, or its owner was not ready to serve it in time. Nothing was changed.")
    }
}
