// The caller's side of `update`. An update reads a key at its owner, and then writes the new value unless the key has changed meanwhile.

extension UntypedCache {
    /// Updates a key's stored value without loading it. `decide` is called again after a conflicting write, and its errors are rethrown.
    package func change<Result>(_ key: [UInt8], _ decide: (FoundValue?) throws -> (UpdateAction, Result)) async throws -> Result {
        let startedAt = ClusterClock.monotonicNanoseconds
        defer { metrics.operations.record(.set, since: startedAt) }
        // An error from the application's closure is rethrown unchanged, and does not count as a cache failure.
        var thrown: (any Error)?
        do {
            var deadline = try await prepare(key)
            let key = self.key(key)
            if pendingRemovals.covers(key, of: self) {
                deadline = min(deadline, cluster.makeDeadline().nanoseconds)
                _ = try await Deadline.limit(to: deadline) { try await remove(key) }
            }
            let fence = invalidationFence(for: key)
            var hasWritten = false
            var isAbsent = false
            func decideChecked(_ found: FoundValue?) throws -> (UpdateAction, Result) {
                let found = found.flatMap { isInvalidated($0, of: key, by: fence) ? nil : $0 }
                let (change, result): (UpdateAction, Result)
                do {
                    (change, result) = try Deadline.withoutLimit { try decide(found) }
                } catch {
                    thrown = error
                    throw error
                }
                if case .write = change {
                    hasWritten = true
                }
                isAbsent = found == nil
                activeRecorder?.record(key.hash, in: self, found)
                switch change {
                case .keep, .write(.absence, _):
                    break
                case .write(.value(let bytes, _, _, _), _):
                    try checkSize(bytes)
                    counters.add(.sets)
                case .write(.tombstone(let version), _):
                    guard types.isVersioned == (version != nil) else {
                        throw EngineError(
                            .invalidConfiguration,
                            "Cache \"\(name)\" uses source versions, so a removal needs one. Call remove(_:sourceVersion:)."
                        )
                    }
                    counters.add(.removes)
                }
                return (change, result)
            }
            let result = try await Deadline.limit(to: deadline) {
                try await changing(hasWritten ? .keys([key.hash]) : nil) { try await consistency.update(key, decideChecked) }
            }
            if isAbsent, !hasWritten, let recorder = activeRecorder {
                await recorder.limitToCachedAbsence(of: key, in: self)
            }
            return result
        } catch {
            throw thrown ?? recordFailure(error)
        }
    }

    package var updateUnsupportedError: EngineError {
        EngineError(
            .invalidConfiguration,
            "Cache \"\(name)\" is strict (readFrom + ackedBy > copies), so it does not support atomic updates. Use a fast cache "
                + "for values that are updated in place, with copies 3 and ackedBy 2 if they must survive a crash."
        )
    }
}

extension PrimaryBackupCache {
    /// Reads the key at its owner, calls `decide`, and writes the result if the key's latest known stamp is unchanged.
    package func update<Result>(_ key: HashedKey, _ decide: (FoundValue?) throws -> (UpdateAction, Result)) async throws -> Result {
        // A test can use this type to simulate a strict cache. Reject the update in that case, as a real strict cache would.
        if cache.options.quorumSizes != nil {
            throw cache.updateUnsupportedError
        }
        var wantsLock = false
        return try await client.run(.update, key.hash) { step, routing, deadline -> KeyClient.Attempt<Result> in
            guard case .send(let owner) = step else {
                return .failed(.refused(hasSamePlacement: true), notServingError)
            }
            let attempt =
                owner == routing.me
                ? try await updateAsOwner(key, deadline, wantsUpdateLock: wantsLock, decide)
                : try await change(key, at: owner, routing, deadline, wantsUpdateLock: wantsLock, decide)
            if case .failed(.conflict, _) = attempt {
                wantsLock = true
            }
            return attempt
        }
    }

    private func updateAsOwner<Result>(
        _ key: HashedKey,
        _ deadline: Deadline,
        wantsUpdateLock: Bool,
        _ decide: (FoundValue?) throws -> (UpdateAction, Result)
    ) async throws -> KeyClient.Attempt<Result> {
        let lockToken = await cache.updateQueue.acquireUpdateLock(key.bytes, isWanted: wantsUpdateLock, until: deadline.nanoseconds)
        // After a timeout, a transaction may still hold the key's lock. Return early, so that `decide` never sees a partial transaction.
        if cache.updateQueue.blocksWrite(of: key.bytes, updateLock: lockToken) {
            return notServing()
        }
        guard let versioned = await cache.owner.readForUpdate(at: key, updateLock: lockToken) else { return notServing() }
        // Release the key's update lock if we return without writing.
        defer { cache.updateQueue.release(key.bytes, versioned.updateLock) }
        let (change, result) = try decide(versioned.found)
        guard case .write(let content, let preserved) = change else {
            return .done(result)
        }
        let completed = key.withView {
            cache.owner.inheritAttributes(content, preserving: preserved, of: $0, seen: versioned.latestKnownStamp)
        }
        guard let completed else { return conflict() }
        let write = KeyOwner.Write(content: completed, versionedValue: versioned)
        switch try await cache.owner.write(write, to: key, deadline: deadline).step {
        case .replicate, .superseded:
            return .done(result)
        case .conflict, .tooLate:
            return conflict()
        case .refuse:
            return notServing()
        }
    }

    private func change<Result>(
        _ key: HashedKey,
        at owner: PeerID,
        _ routing: Routing,
        _ deadline: Deadline,
        wantsUpdateLock: Bool,
        _ decide: (FoundValue?) throws -> (UpdateAction, Result)
    ) async throws -> KeyClient.Attempt<Result> {
        let versioned: VersionedValue
        let message = cache.message(.readForUpdate(isReadOnly: false, wantsUpdateLock: wantsUpdateLock), key: key.bytes)
        switch await cluster.call(owner, message, timeout: RequestTimeout(deadline)) {
        case .versionedValue(let seen):
            versioned = seen
        case .rejected(.conflict):
            return conflict()
        case .notOwner(let placement):
            return .failed(client.refused(under: placement, by: owner, routing), notServingError)
        case let response:
            return try unanswered(response, by: owner, mayHaveWritten: false)
        }
        var isWritten = false
        defer {
            if !isWritten {
                releaseUpdateLock(versioned, of: key, to: owner)
            }
        }
        let (change, result) = try decide(versioned.found)
        guard case .write(let content, let preserved) = change else {
            return .done(result)
        }
        isWritten = true
        let request = Request.compareAndSet(
            start: cluster.now,
            expected: versioned.latestKnownStamp,
            updateLock: versioned.updateLock,
            preserving: preserved
        )
        switch await cluster.call(owner, cache.message(request, key: key.bytes, content: content), timeout: RequestTimeout(deadline)) {
        case .written(let stamp, _):
            acknowledged(key, stamp, by: owner)
        case .superseded(let stamp):
            cache.dropNear(key, below: stamp)
        case .rejected(.conflict), .rejected(.tooLate):
            return conflict()
        case .notOwner(let placement):
            return .failed(client.refused(under: placement, by: owner, routing), notServingError)
        case .timedOut:
            throw cache.owner.unacknowledgedError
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

    private func conflict<Result>() -> KeyClient.Attempt<Result> {
        .failed(
            .conflict,
            EngineError(.overloaded, "Cache \"\(cache.name)\": the update failed after repeated conflicts. Nothing was changed.")
        )
    }
}
