// The caller's side of `update`, which reads a key at its owner and then writes it if it has not changed.

extension UntypedCache {
    /// Updates a key's stored value without loading it. `decide` is called again after a conflicting write, and its errors are rethrown.
    package func change<Result>(_ key: [UInt8], _ decide: (Found?) throws -> (Change, Result)) async throws -> Result {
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
            func decideChecked(_ found: Found?) throws -> (Change, Result) {
                let found = found.flatMap { isInvalidated($0, of: key, by: fence) ? nil : $0 }
                let (change, result): (Change, Result)
                do { (change, result) = try Deadline.withoutLimit { try decide(found) } } catch {
                    thrown = error
                    throw error
                }
                switch change {
                case .keep, .write(.absence, _): break
                case .write(.value(let bytes, _, _, _), _):
                    try checkSize(bytes)
                    counters.add(.sets)
                case .write(.tombstone(let version), _):
                    guard types.isVersioned == (version != nil) else {
                        throw EngineError(
                            .invalidConfiguration,
                            "Cache \"\(name)\" uses source versions, so a removal needs one. Call remove(_:sourceVersion:).")
                    }
                    counters.add(.removes)
                }
                return (change, result)
            }
            return try await Deadline.limit(to: deadline) { try await consistency.change(key, decideChecked) }
        } catch { throw thrown ?? failed(error) }
    }

    package var cannotChange: EngineError {
        EngineError(
            .invalidConfiguration,
            "Cache \"\(name)\" is strict (readFrom + ackedBy > copies), so it does not support atomic updates. Use a fast cache "
                + "for values that are updated in place, with copies 3 and ackedBy 2 if they must survive a crash.")
    }
}

extension FastCache {
    /// Reads the key at its owner, calls `decide`, and writes the result if the key's latest known stamp is unchanged.
    package func change<Result>(_ key: HashedKey, _ decide: (Found?) throws -> (Change, Result)) async throws -> Result {
        // In tests, a primary-backup cache can simulate a strict one. It must then reject updates too, as in production.
        if cache.options.scheme != nil { throw cache.cannotChange }
        var wantsTurn = false
        return try await client.run(.change, key.hash) { step, routing, deadline -> KeyClient.Attempt<Result> in
            guard case .ask(let owner) = step else { return .failed(.refused(isAgreed: true), unsettled) }
            let attempt =
                owner == routing.me
                ? try await changeHere(key, deadline, wantsTurn: wantsTurn, decide)
                : try await change(key, at: owner, routing, deadline, wantsTurn: wantsTurn, decide)
            if case .failed(.overtaken, _) = attempt { wantsTurn = true }
            return attempt
        }
    }

    private func changeHere<Result>(
        _ key: HashedKey, _ deadline: Deadline, wantsTurn: Bool, _ decide: (Found?) throws -> (Change, Result)
    ) async throws -> KeyClient.Attempt<Result> {
        let lockToken = await cache.updateQueue.take(key.bytes, isWanted: wantsTurn, until: deadline.nanoseconds)
        // If the wait has timed out, `decide` could see a transaction that is only partly written.
        if cache.updateQueue.blocksWrite(of: key.bytes, turn: lockToken) { return notServing() }
        guard let versioned = await cache.owner.look(at: key, turn: lockToken) else { return notServing() }
        // Release the key's update lock if we return without writing.
        defer { cache.updateQueue.end(key.bytes, versioned.turn) }
        let (change, result) = try decide(versioned.found)
        guard case .write(let content, let preserved) = change else { return .done(result) }
        let completed = key.withView { cache.owner.complete(content, keeping: preserved, of: $0, seen: versioned.guardStamp) }
        guard let completed else { return overtaken() }
        switch try await cache.owner.write(KeyOwner.Write(content: completed, look: versioned), to: key, deadline: deadline).step {
        case .copy, .superseded: return .done(result)
        case .overtaken, .tooLate: return overtaken()
        case .refuse: return notServing()
        }
    }

    private func change<Result>(
        _ key: HashedKey, at owner: PeerID, _ routing: Routing, _ deadline: Deadline, wantsTurn: Bool,
        _ decide: (Found?) throws -> (Change, Result)
    ) async throws -> KeyClient.Attempt<Result> {
        let versioned: Look
        switch await cluster.call(
            owner, cache.message(.look(isReadOnly: false, wantsTurn: wantsTurn), key: key.bytes), patience: Patience(deadline))
        {
        case .look(let seen): versioned = seen
        case .refused(.overtaken): return overtaken()
        case .notOwner(let placement): return .failed(client.refused(under: placement, by: owner, routing), unsettled)
        case let response: return try unanswered(response, by: owner, mayHaveWritten: false)
        }
        var isWritten = false
        defer { if !isWritten { giveBack(versioned, of: key, to: owner) } }
        let (change, result) = try decide(versioned.found)
        guard case .write(let content, let preserved) = change else { return .done(result) }
        isWritten = true
        let request = Request.change(begun: cluster.now, expected: versioned.guardStamp, turn: versioned.turn, keeps: preserved)
        switch await cluster.call(owner, cache.message(request, key: key.bytes, content: content), patience: Patience(deadline)) {
        case .written(let stamp, _): acknowledged(key, stamp, by: owner)
        case .superseded(let stamp): cache.dropNear(key, below: stamp)
        case .refused(.overtaken), .refused(.tooLate): return overtaken()
        case .notOwner(let placement): return .failed(client.refused(under: placement, by: owner, routing), unsettled)
        case .timedOut: throw cache.owner.unconfirmed
        case let response: return try unanswered(response, by: owner, mayHaveWritten: true)
        }
        return .done(result)
    }

    /// Releases the update lock at the owner without writing, so that other callers need not wait for it to expire.
    func giveBack(_ versioned: Look, of key: HashedKey, to owner: PeerID) {
        if versioned.turn != 0 { cluster.post(cache.message(.endTurn(versioned.turn), key: key.bytes), to: owner) }
    }

    private func overtaken<Result>() -> KeyClient.Attempt<Result> {
        .failed(
            .overtaken,
            EngineError(.overloaded, "Cache \"\(cache.name)\": the update failed after repeated conflicts. Nothing was changed."))
    }
}
