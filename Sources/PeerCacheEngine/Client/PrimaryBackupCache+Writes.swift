/// Writes, and the handling of requests that fail.
extension PrimaryBackupCache {
    package func write(_ content: Content, to key: HashedKey, waiting policy: WaitPolicy) async throws -> WriteReceipt {
        guard cluster.routing.isOwned(key.hash) else {
            return try await write(content, to: key, olderThan: nil, waiting: policy)
        }
        // The first attempt needs no router, whose closure would make all threads retain this object.
        let deadline = cluster.makeDeadline()
        if let receipt = try await writeAsOwner(KeyOwner.Write(content: content), to: key, deadline, waiting: policy) {
            return receipt
        }
        guard ClusterClock.monotonicNow < deadline.time else { throw refusedWriteError(for: key) }
        return try await Deadline.limit(to: deadline.time) { try await write(content, to: key, olderThan: nil, waiting: policy) }
    }

    /// Returns `nil` if this peer has refused the write.
    private func writeAsOwner(
        _ write: KeyOwner.Write,
        to key: HashedKey,
        _ deadline: Deadline,
        waiting policy: WaitPolicy
    ) async throws -> WriteReceipt? {
        let stored: KeyOwner.Stored
        do {
            stored = try await keyOwner.write(write, to: key, deadline: deadline, waiting: policy)
        } catch let error as EngineError {
            // An invalidation succeeds despite this error, so later reads must not join an older load.
            if let queued = error.underlying as? QueuedTierWrite {
                fallbackLoader.noteWrite(of: key, at: queued.stamp)
            }
            throw error
        }
        if stored.step == .refuse {
            return nil
        }
        fallbackLoader.noteWrite(of: key, at: stored.stamp)
        let isCacheable = stored.status == .ok && replicator.isServing(key.hash)
        return WriteReceipt(stamp: stored.stamp, isCacheable: isCacheable, hasLaggingReader: stored.readerOutcome == .lagging)
    }

    /// - Parameter written: `nil` for an ordinary write. A journal replay passes its write's stamp, and removes only older entries.
    package func write(
        _ content: Content,
        to key: HashedKey,
        olderThan written: Stamp?,
        waiting policy: WaitPolicy = .untilTimeout
    ) async throws -> WriteReceipt {
        let hasFallback = policy.hasFallback
        return try await router.run(.write, key.hash, hasFallback: hasFallback) {
            step,
            routing,
            deadline -> KeyRouter.Attempt<WriteReceipt> in
            guard case .send(let owner) = step else {
                return .failed(.refused(hasSamePlacement: true), notServingError(for: key))
            }
            guard owner == routing.me else {
                if written == nil {
                    nearCache.dropNear(key, below: nil)
                }
                // The owner also waits for its tier, and a custom store runs on the application's thread pool.
                let policy = hasFallback && cache.backingStoreThreads == .application ? .unlessSick : policy
                return try await write(content, to: key, olderThan: written, at: owner, routing, deadline, waiting: policy)
            }
            guard
                let receipt = try await writeAsOwner(
                    KeyOwner.Write(content: content, olderThan: written),
                    to: key,
                    deadline,
                    waiting: policy
                )
            else {
                return refusedWrite(of: key)
            }
            return .done(receipt)
        }
    }

    private func write(
        _ content: Content,
        to key: HashedKey,
        olderThan written: Stamp?,
        at owner: PeerID,
        _ routing: Routing,
        _ deadline: Deadline,
        waiting policy: WaitPolicy
    ) async throws -> KeyRouter.Attempt<WriteReceipt> {
        if replicator.lease.refusesWrites(to: owner) {
            return notServing(key)
        }
        // Check this first, because a request that is never sent must not raise the fence.
        if cluster.health.shouldAvoid(owner, under: policy) {
            return try unanswered(.unanswered(.unreachable), by: owner, mayHaveWritten: false)
        }
        let response = await writes.fence.attempt(at: cluster.clock) { start, fence in
            let request: Request
            if let written {
                request = .removeOlder(than: written)
            } else {
                request = .write(start: start, fence: fence, usesNear: cache.usesNear)
            }
            let message = cache.message(request, key: key.bytes, content: content)
            return await cluster.call(owner, message, timeout: RequestTimeout(deadline), waiting: policy)
        }
        switch response {
        case .written(let stamp, let nearNumber, let hasLaggingReader):
            if written == nil {
                acknowledged(key, stamp, isRemoval: content.isRemoval, by: owner)
            }
            let isCacheable = cache.usesNear && coherence.mayCache(nearNumber, from: owner)
            return .done(WriteReceipt(stamp: stamp, isCacheable: isCacheable, hasLaggingReader: hasLaggingReader))
        case .writtenWithoutTier(let stamp):
            try acknowledgedWithoutTier(key, stamp, isRemoval: content.isRemoval, by: owner)
            return .done(WriteReceipt(stamp: stamp, isCacheable: false))
        case .superseded(let stamp):
            nearCache.dropNear(key, below: stamp)
            fallbackLoader.noteWrite(of: key, at: stamp)
            return .done(WriteReceipt(stamp: stamp, isCacheable: false))
        case .notOwner(let placement, let reason):
            return refusedWrite(Refusal(by: owner, reason: reason), under: placement, routing)
        case .rejected(.tooLate):
            return .failed(.tooLate, tooLateError(for: owner))
        case .timedOut:
            throw keyOwner.unacknowledgedError
        // The owner has retired this linked cache, or has not learned of it yet. In both cases, it has no value to remove.
        case .noLoader where content.isRemoval && cache.types.isHosted:
            return .done(WriteReceipt(stamp: cluster.makeStamp(above: .zero), isCacheable: false))
        default:
            return try unanswered(response, by: owner, mayHaveWritten: true)
        }
    }

    /// Waits like a write until no reader has an older value than the owner, but changes nothing.
    package func waitForReaders(of key: HashedKey) async throws {
        // Only the owner knows whether a replica's Redis port reads its own copies.
        let mayHavePortReaders = cache.sharesCopiesWithPorts && !cluster.routing.isOwned(key.hash)
        guard nearCache.readerWait != nil || mayHavePortReaders else { return }
        // No entry is older than this stamp, so the owner treats the removal as superseded.
        _ = try await write(.tombstone(), to: key, olderThan: Stamp.zero.successor)
    }

    /// Invalidates the near-cache entry after a remote owner has acknowledged a write, and journals the write if necessary.
    package func acknowledged(_ key: HashedKey, _ stamp: Stamp, isRemoval: Bool, by owner: PeerID) {
        nearCache.dropNear(key, below: stamp)
        fallbackLoader.noteWrite(of: key, at: stamp)
        if CallerJournal.isNeeded(ackedBy: cache.ackedBy, copies: cache.copies) {
            writes.journal.record(key, of: cache, stamp, isRemoval: isRemoval, at: owner)
        }
    }

    /// Handles a write that the owner has applied, but that its tier lacks. This throws unless the value can be loaded again.
    package func acknowledgedWithoutTier(_ key: HashedKey, _ stamp: Stamp, isRemoval: Bool, by owner: PeerID) throws {
        acknowledged(key, stamp, isRemoval: isRemoval, by: owner)
        guard cache.hasLoader else { throw cache.missingFromTierError(at: stamp) }
    }

    /// Returns why the owner has not answered, or throws if the response ends the operation.
    func unansweredReason(_ response: Response, of owner: PeerID) throws -> CallerOperation.TransportFailure {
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
    package func unanswered<Result>(_ response: Response, by owner: PeerID, mayHaveWritten: Bool) throws -> KeyRouter.Attempt<Result> {
        let reason = try unansweredReason(response, of: owner)
        let mayHaveWritten = mayHaveWritten && reason != .unreachable
        var failure: PeerCallError?
        if case .unanswered(let callError) = response {
            failure = callError
        }

        // A stopped peer cannot retry.
        guard !cluster.tasks.isStopped else {
            guard mayHaveWritten else {
                throw EngineError(.shuttingDown, "The peer has stopped.")
            }
            throw EngineError(
                .indeterminate,
                "This peer stopped before the key's owner (\(cluster.describe(owner))) acknowledged the write.",
                underlying: failure
            )
        }
        let error =
            mayHaveWritten
            ? EngineError(
                .indeterminate,
                "The key's owner (\(cluster.describe(owner))) did not acknowledge the write.",
                underlying: failure
            )
            : EngineError(
                .peerUnreachable,
                "The key's owner (\(cluster.describe(owner))) is unreachable, and no other peer has taken over."
            )
        return .failed(.unanswered(reason, mayHaveWritten: mayHaveWritten), error)
    }

    private func tooLateError(for owner: PeerID) -> EngineError {
        EngineError(
            .peerUnreachable,
            "The key's owner (\(cluster.describe(owner))) read the request after requestTimeout (\(cluster.requestTimeout)) had passed, or the clocks "
                + "of the two peers differ by that much."
        )
    }
}
