/// The right to load a key, which its owner gives to one caller for all who wait there. The caller ends it with ``UntypedCache/end(_:of:_:)``.
package struct LoadLease: Sendable {
    package enum Lender: Sendable {
        /// This peer owns the key.
        case here
        case at(PeerID)
        /// The owner does not answer: nobody waits for the result, and it is not stored.
        case nobody
    }
    /// How it ended.
    package enum End: Sendable {
        case loaded(ErasedLoader.Result)
        case failed(any Error)
        /// The value is too long for the owner.
        case tooLong
        /// The caller was cancelled, or its connection broke.
        case gone
    }
    var lender: Lender
    /// The owner's.
    package var number: UInt64 = 0
    /// The value that is to be replaced.
    package var old: Found?
    /// Why nothing was held, as its owner says; nil: this peer knows.
    package var miss: WireMiss?

    package init(lender: Lender, number: UInt64 = 0, old: Found? = nil, miss: WireMiss? = nil) {
        (self.lender, self.number, self.old, self.miss) = (lender, number, old, miss)
    }
}

/// Loads in the caller's process: under a lease of the key's owner, or because that does not answer.
extension UntypedCache {
    /// Loads here what a silent owner cannot; shared by the callers of this process and not stored: the owner may have stored something newer.
    /// - Parameter offers: the caller loads the key itself.
    package func loadHere(_ key: HashedKey, offers: Bool = false) async throws -> ReadOutcome {
        if offers { return .lease(LoadLease(lender: .nobody)) }
        guard let loader else {
            // Others may hold the key, and nobody is asked any more.
            if cluster.tasks.isStopped { throw EngineError(.shuttingDown, "the peer has stopped") }
            return .found(nil)
        }
        return .found(try await load(key, by: loader, LoadKey(cache: index.value, bytes: key.bytes), replacing: nil))
    }

    /// Loads a key whose owner has no loader, and gives the owner the result: it stores it, and those who wait there get it.
    package func load(_ key: HashedKey, under lease: LoadLease) async throws -> Found? {
        guard let loader else {
            _ = await end(lease, of: key, .gone)
            return nil
        }
        let brought = Lock<ErasedLoader.Result?>(nil)
        do {
            // With a key of its own, as the lease is this caller's alone.
            let loadKey = LoadKey(cache: index.value, bytes: key.bytes, placement: lease.number)
            let found = try await load(key, by: loader, loadKey, replacing: lease.old) { result in brought.withLock { $0 = result } }
            _ = await end(lease, of: key, brought.withLock { $0 }.map { .loaded($0) } ?? .gone)
            return found
        } catch {
            // If its loader did not run to its end, this caller has not failed: the next one loads.
            let end: LoadLease.End = loads.isShuttingDown ? .gone : LoadLease.End(error)
            guard let standIn = await self.end(lease, of: key, end) else { throw error }
            return standIn
        }
    }

    private func load(
        _ key: HashedKey, by loader: ErasedLoader, _ loadKey: LoadKey, replacing old: Found?,
        _ brings: @escaping @Sendable (ErasedLoader.Result?) -> Void = { _ in }
    ) async throws -> Found? {
        counters.add(.fallbackLoads)
        let depth = LoadContext.currentDepth
        let miss = localMiss(of: key, loadKey) { stamp in
            await self.loadUnstored(key, by: loader, stamp: stamp, callerDepth: depth, replacing: old, brings)
        }
        guard case .found(let found) = try result(of: await fallbackLoads.load(miss)) else { return nil }
        return found
    }

    /// Calls the loader in the current task and does not store its result.
    /// - Parameters:
    ///   - callerDepth: the ``LoadContext/depth`` of the read that caused the load.
    ///   - brings: receives the loader's result.
    func loadUnstored(
        _ key: HashedKey, by loader: ErasedLoader, stamp: Stamp, callerDepth: Int = LoadContext.currentDepth, replacing old: Found? = nil,
        _ brings: (ErasedLoader.Result?) -> Void = { _ in }
    ) async -> LoadResult {
        await take(key, stamp, recalls: recalls, since: ClusterClock.monotonicNanoseconds, fill: { _ in false }) {
            let context = LoadContext(depth: callerDepth + 1)
            let result = try await context.run {
                try await cluster.traceLoad(cache: name) { try await loader.load(key.bytes, loader.comparesOld ? old : nil) }
            }
            brings(result)
            return result
        }
    }

    /// What a load means to a read of this process. Nil: another one is to be made.
    /// - Throws: what it failed with.
    package func result(of load: LoadResult) throws -> ReadOutcome? {
        switch load {
        case .value(let loaded): .found(Found(loaded))
        case .absent: .found(nil)
        case .lease(let lease): .lease(lease)
        case .tooLong, .unsettled: nil
        case .refused: throw EngineError(.overloaded, "cache \"\(name)\": \(TooManyLoads())", underlying: TooManyLoads())
        case .failed(let error): throw error
        }
    }

    /// Tells the key's owner how a lease ended, and waits until the value is stored.
    /// - Returns: what stands in for a loader that failed.
    package func end(_ lease: LoadLease, of key: HashedKey, _ end: LoadLease.End) async -> Found? {
        let fence = invalidationFence(for: key)
        return await report(end, of: lease, key).flatMap { isInvalidated($0, of: key, by: fence) ? nil : $0 }
    }

    private func report(_ end: LoadLease.End, of lease: LoadLease, _ key: HashedKey) async -> Found? {
        let known = lease.old?.stamp ?? .zero
        switch lease.lender {
        case .nobody: return end.isFailure && !pendingRemovals.covers(key, of: self) ? await consistency.expired(key) : nil
        case .here:
            if end.isGone {
                loads.abandon(lease.number)
                return nil
            }
            return await withCheckedContinuation { continuation in
                let isAwaited = loads.deliver(end, by: lease.number) {
                    continuation.resume(returning: $0.hasFailed ? self.standIn(key, known: known) : nil)
                }
                if !isAwaited { continuation.resume(returning: end.isFailure ? standIn(key, known: known) : nil) }
            }
        case .at(let owner):
            let end = end.limited(to: cluster.valueBytesMax)
            func post(_ end: LoadLease.End) -> Bool { cluster.post(message(end, of: lease, key), to: owner) }
            // A cancelled task gets no responses.
            if Task.isCancelled {
                if !post(end) { _ = post(.gone) }
                return nil
            }
            // Other readers must not wait for a result that has not arrived. If it has, the owner ignores the second report.
            switch await cluster.call(owner, message(end, of: lease, key), patience: cluster.requestPatience) {
            case .value(let stale, _, _) where end.isFailure: return stale
            case .refused(.valueTooLarge): _ = post(.tooLong)
            case .refused(.overloaded): _ = post(.gone)
            case .unanswered:
                _ = post(.gone)
                if end.isFailure { return await consistency.expired(key) }
            default: break
            }
            return nil
        }
    }

    /// What a caller whose loader failed gets in its place.
    func standIn(_ key: HashedKey, known: Stamp) -> Found? {
        guard case .value(let found) = holder.recall(key, known: known) else { return nil }
        if found.ttlMilliseconds == 0 { counters.add(.expiredHits) }
        return found
    }

}

// MARK: On the wire

/// Reporting the end of a lease to another peer.
extension UntypedCache {
    fileprivate func message(_ end: LoadLease.End, of lease: LoadLease, _ key: HashedKey) -> Message {
        var content = Content.tombstone()
        let outcome: Request.LeaseOutcome
        switch end {
        case .loaded(let result):
            outcome = result.isStored ? .loaded : .unstored
            if let value = result.value {
                content = .value(value.bytes, ttl: ttl(result.ttl, key.hash), isFill: true, tags: result.tags)
            } else if case let ttl = result.ttl ?? options.absentFor, ttl > .zero {
                content = .absence(ttl: ttl)
            }
        case .failed(let error):
            outcome = .failed
            content = .value(ByteBuffer(string: String("\(error)".prefix(WireLimits.messageBytesMax / 4))), ttl: nil, isFill: false)
        case .tooLong: outcome = .tooLong
        case .gone: outcome = .abandoned
        }
        return message(.endLease(lease.number, replacing: lease.old?.stamp ?? .zero, outcome), key: key.bytes, content: content)
    }
}

/// What a caller's loader threw, as its text came from another peer.
struct CallersError: Error, CustomStringConvertible {
    let description: String
}

extension LoadLease.End {
    var isGone: Bool { if case .gone = self { true } else { false } }
    var isFailure: Bool { if case .failed = self { true } else { false } }

    /// Of the task that holds the lease. Whoever was cancelled, or found too many loaders running, has not failed: the next caller loads.
    package init(_ error: any Error) {
        let hasNotRun = Task.isCancelled || error is CancellationError || error.coded?.underlying is TooManyLoads
        self = hasNotRun ? .gone : .failed(error)
    }

    init(_ outcome: Request.LeaseOutcome, _ message: IncomingMessage) {
        switch (outcome, Content(message.content)) {
        case (.abandoned, _): self = .gone
        case (.tooLong, _): self = .tooLong
        case (.failed, _): self = .failed(CallersError(description: String(decoding: message.body, as: UTF8.self)))
        case (_, .value(let bytes, let ttl, _, let tags)):
            self = .loaded(.init(value: (bytes, nil), ttl: ttl, isStored: outcome == .loaded, tags: tags))
        case (_, .absence(let ttl)): self = .loaded(.init(ttl: ttl, isStored: outcome == .loaded))
        case (_, .tombstone): self = .loaded(.init(isStored: outcome == .loaded))
        }
    }

    func limited(to valueBytesMax: Int) -> Self {
        guard case .loaded(let result) = self, let value = result.value, value.bytes.readableBytes > valueBytesMax else { return self }
        return result.isStored ? .tooLong : .gone
    }
}

extension CacheRequest {
    /// A caller tells how its lease to load a key ended.
    func endLease(_ number: UInt64, replacing known: Stamp, _ outcome: Request.LeaseOutcome) {
        let (cache, key, reply, end) = (cache, key, reply, LoadLease.End(outcome, message))
        guard let loads = callers.takeBack(number, of: cache, reply.connection) else { return reply.refuse(.forgotten) }
        if end.isGone {
            loads.abandon(number)
            return reply.send(.ok)
        }
        let isAwaited = loads.deliver(end, by: number) { result in
            guard result.hasFailed else { return reply.send(.ok) }
            guard let found = cache.standIn(key, known: known) else { return reply.send(.loadFailed()) }
            reply.send(.value(found.withTags(if: reply.acceptsTags)))
        }
        if !isAwaited { reply.refuse(.forgotten) }
    }
}
