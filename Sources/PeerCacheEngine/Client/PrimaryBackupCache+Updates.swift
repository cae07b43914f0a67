/// Updates, which read a key at its owner and then write it conditionally.
extension PrimaryBackupCache {
    /// Reads the key at its owner, calls `decide`, and writes the result if the key's latest known stamp is unchanged.
    package func update<Result>(
        _ key: HashedKey,
        assuming assumed: FoundValue?,
        waiting policy: WaitPolicy,
        _ decide: (FoundValue?) throws -> (UpdateAction, Result)
    ) async throws -> Result {
        // A test can use this type to simulate a strict cache. Reject the update in that case, as a real strict cache would.
        if cache.options.quorumSizes != nil {
            throw cache.updateUnsupportedError
        }
        var wantsLock = false
        var lastRefusal: (any Error)?
        // With a tier, the owner's read may find that its own value is outdated.
        var assumed = cache.hasBackingStore ? nil : assumed
        return try await router.run(.update, key.hash, hasFallback: policy.hasFallback) {
            step,
            routing,
            deadline -> KeyRouter.Attempt<Result> in
            guard case .send(let owner) = step else {
                return .failed(.refused(hasSamePlacement: true), notServingError(for: key))
            }
            let attempt: KeyRouter.Attempt<Result>
            if owner == routing.me {
                attempt = try await updateAsOwner(key, deadline, wantsUpdateLock: wantsLock, waiting: policy, decide)
            } else if let written = try await update(key, assuming: assumed.take(), at: owner, routing, deadline, waiting: policy, decide) {
                attempt = written
            } else {
                attempt = try await update(
                    key,
                    at: owner,
                    routing,
                    deadline,
                    wantsUpdateLock: wantsLock,
                    after: lastRefusal,
                    waiting: policy,
                    decide
                )
            }
            // After losing a conflict, take the update lock, so that other callers cannot keep winning.
            if case .failed(.conflict, _) = attempt {
                wantsLock = true
            }
            lastRefusal = nil
            if case .failed(.refused, let error) = attempt {
                lastRefusal = error
            }
            return attempt
        }
    }

    private func updateAsOwner<Result>(
        _ key: HashedKey,
        _ deadline: Deadline,
        wantsUpdateLock: Bool,
        waiting policy: WaitPolicy,
        _ decide: (FoundValue?) throws -> (UpdateAction, Result)
    ) async throws -> KeyRouter.Attempt<Result> {
        let lockToken = await keyOwner.updateQueue.acquireUpdateLock(key.bytes, isWanted: wantsUpdateLock, until: deadline.time)
        // After a timeout, a transaction may still hold the key's lock. Return early, so that `decide` never sees a partial transaction.
        if keyOwner.updateQueue.blocksWrite(of: key.bytes, updateLock: lockToken) {
            return refusedWrite(of: key)
        }
        guard let versioned = await keyOwner.readForUpdate(at: key, updateLock: lockToken) else { return notServing(key) }
        // Release the key's update lock if we return without writing.
        defer { keyOwner.updateQueue.release(key.bytes, versioned.updateLock) }
        let (change, result) = try decide(versioned.found)
        guard case .write(let content, let preserved) = change else {
            return .done(result)
        }
        let completed = key.withView {
            keyOwner.inheritAttributes(content, preserving: preserved, of: $0, seen: versioned.latestKnownStamp)
        }
        guard let completed else { return conflict() }
        let write = KeyOwner.Write(content: completed, versionedValue: versioned)
        let stored = try await keyOwner.write(write, to: key, deadline: deadline, waiting: policy)
        switch stored.step {
        case .replicate, .superseded:
            fallbackLoader.noteWrite(of: key, at: stored.stamp)
            return .done(result)
        case .conflict, .tooLate:
            return conflict()
        case .refuse:
            return refusedWrite(of: key)
        }
    }

    /// Skips the read at the owner. Returns `nil` if `decide` writes nothing, because only a write would verify the assumed value.
    private func update<Result>(
        _ key: HashedKey,
        assuming assumed: FoundValue?,
        at owner: PeerID,
        _ routing: Routing,
        _ deadline: Deadline,
        waiting policy: WaitPolicy,
        _ decide: (FoundValue?) throws -> (UpdateAction, Result)
    ) async throws -> KeyRouter.Attempt<Result>? {
        // An unanswered read leaves no doubt about the key, whereas an unanswered write is indeterminate.
        guard let assumed, cluster.health[owner].isAnswering, !replicator.lease.refusesWrites(to: owner) else { return nil }
        guard case (.write(let content, let preserved), let result) = try decide(assumed) else { return nil }
        let change = Change(content: content, preserved: preserved, seen: VersionedValue(found: assumed, latestKnownStamp: assumed.stamp))
        return try await write(change, to: key, at: owner, routing, deadline, waiting: policy, returning: result)
    }

    /// - Parameter refusal: The error of the previous attempt, if an owner has refused it. It explains a timeout better than a queue does.
    private func update<Result>(
        _ key: HashedKey,
        at owner: PeerID,
        _ routing: Routing,
        _ deadline: Deadline,
        wantsUpdateLock: Bool,
        after refusal: (any Error)?,
        waiting policy: WaitPolicy,
        _ decide: (FoundValue?) throws -> (UpdateAction, Result)
    ) async throws -> KeyRouter.Attempt<Result> {
        if replicator.lease.refusesWrites(to: owner) {
            return notServing(key)
        }
        let versioned: VersionedValue
        let read = Request.readForUpdate(locking: wantsUpdateLock ? .always : .ifContended, callerCanLoad: cache.hasLoader)
        let message = cache.message(read, key: key.bytes)
        switch await cluster.call(owner, message, timeout: RequestTimeout(deadline), waiting: policy) {
        case .versionedValue(let seen):
            versioned = seen
        case .rejected(.conflict):
            return conflict()
        case .notOwner(let placement, let reason):
            return refusedWrite(Refusal(by: owner, reason: reason), under: placement, routing)
        // The owner holds the request while other callers have the key's lock, and answers probes meanwhile.
        case .unanswered(.timedOut) where !policy.hasFallback && cluster.health[owner].isAnswering:
            return .failed(.conflict, refusal ?? busyKeyError(at: owner))
        case let response:
            return try unanswered(response, by: owner, mayHaveWritten: false)
        }

        let decision: (action: UpdateAction, result: Result)
        do {
            decision = try decide(versioned.found)
        } catch {
            releaseUpdateLock(versioned, of: key, to: owner)
            throw error
        }
        guard case .write(let content, let preserved) = decision.action else {
            releaseUpdateLock(versioned, of: key, to: owner)
            return .done(decision.result)
        }
        let change = Change(content: content, preserved: preserved, seen: versioned)
        return try await write(change, to: key, at: owner, routing, deadline, waiting: policy, returning: decision.result)
    }

    /// A write that is valid only if the key has not changed since it was seen.
    private struct Change {
        let content: Content
        let preserved: UpdateAction.PreservedAttributes
        let seen: VersionedValue
    }

    private func write<Result>(
        _ change: Change,
        to key: HashedKey,
        at owner: PeerID,
        _ routing: Routing,
        _ deadline: Deadline,
        waiting policy: WaitPolicy,
        returning result: Result
    ) async throws -> KeyRouter.Attempt<Result> {
        let content = change.content
        let request = Request.compareAndSet(
            start: cluster.now,
            expected: change.seen.latestKnownStamp,
            updateLock: change.seen.updateLock,
            preserving: change.preserved
        )
        let write = cache.message(request, key: key.bytes, content: content)
        switch await cluster.call(owner, write, timeout: RequestTimeout(deadline), waiting: policy) {
        case .written(let stamp, _, _):
            acknowledged(key, stamp, isRemoval: content.isRemoval, by: owner)
        case .writtenWithoutTier(let stamp):
            try acknowledgedWithoutTier(key, stamp, isRemoval: content.isRemoval, by: owner)
        case .superseded(let stamp):
            nearCache.dropNear(key, below: stamp)
        case .rejected(.conflict), .rejected(.tooLate):
            return conflict()
        case .notOwner(let placement, let reason):
            return refusedWrite(Refusal(by: owner, reason: reason), under: placement, routing)
        case .timedOut:
            throw keyOwner.unacknowledgedError
        case let response:
            return try unanswered(response, by: owner, mayHaveWritten: true)
        }
        return .done(result)
    }

    /// Releases the update lock at the owner without writing, so that other callers need not wait for it to expire.
    func releaseUpdateLock(_ versioned: VersionedValue, of key: HashedKey, to owner: PeerID) {
        if versioned.updateLock != 0 {
            cluster.post(cache.message(.releaseUpdateLock(versioned.updateLock), key: key.bytes), to: owner)
        }
    }

    private func busyKeyError(at owner: PeerID) -> EngineError {
        EngineError(
            .overloaded,
            "Cache \"\(cache.name)\": the update timed out in the key's queue at its owner (\(cluster.describe(owner))). Nothing was changed."
        )
    }

    private func conflict<Result>() -> KeyRouter.Attempt<Result> {
        .failed(
            .conflict,
            EngineError(.overloaded, "Cache \"\(cache.name)\": the update failed after repeated conflicts. Nothing was changed.")
        )
    }
}
