/// The right to load a key. The key's owner grants the lease to one waiting caller. That caller loads the key on behalf of all waiting
/// callers, then reports the result with ``UntypedCache/end(_:of:_:)``.
package struct LoadLease: Sendable {
    package enum Grantor: Sendable {
        case local
        case remote(PeerID)
        /// No lease was granted, for example because the key's owner is unresponsive. The result is neither shared nor stored.
        case ungranted
    }

    /// The outcome that the caller reports when it returns the lease.
    package enum Outcome: Sendable {
        case loaded(ErasedLoader.Result)
        case failed(any Error)
        /// The value exceeds the owner's size limit.
        case tooLarge
        /// The caller was cancelled, or its connection broke.
        case abandoned
    }

    var grantor: Grantor
    /// The number by which the owner identifies the lease.
    package var number: UInt64 = 0
    package var old: FoundValue?
    /// The miss reason that a remote owner reported. It is `nil` if this peer can determine the reason itself.
    package var miss: WireMiss?

    package init(grantor: Grantor, number: UInt64 = 0, old: FoundValue? = nil, miss: WireMiss? = nil) {
        self.grantor = grantor
        self.number = number
        self.old = old
        self.miss = miss
    }
}

/// Loads that run in the caller's process. This happens when the key's owner grants the caller a lease, or when the owner is unresponsive.
extension UntypedCache {
    /// Loads a key whose owner is unresponsive. The result is shared locally but not stored, because the owner may have a newer value.
    /// - Parameter callerCanLoad: Whether the caller loads the key itself, in which case it gets a lease.
    package func loadLocally(_ key: HashedKey, callerCanLoad: Bool = false) async throws -> ReadOutcome {
        // A local load is not ordered with the key's writes, so nothing that is derived from its result may be stored.
        if callerCanLoad || loader != nil {
            activeRecorder?.distrust()
        }
        if callerCanLoad {
            return .lease(LoadLease(grantor: .ungranted))
        }
        guard let loader else {
            // A stopped peer must not report a miss, because other peers may have the key and were not asked.
            if cluster.tasks.isStopped {
                throw EngineError(.shuttingDown, "The peer has stopped.")
            }
            return .found(nil)
        }
        return .found(try await load(key, by: loader, LoadKey(cache: index.value, bytes: key.bytes), replacing: nil))
    }

    /// Loads a key whose owner has no loader, and sends the result to the owner. The owner stores it and answers the waiting readers.
    /// - Parameter undecodable: The stamp of a value that is of no use to the caller, even if the load fails.
    package func load(_ key: HashedKey, under lease: LoadLease, replacing undecodable: Stamp?) async throws -> FoundValue? {
        guard let loader else {
            _ = await end(lease, of: key, .abandoned)
            return nil
        }
        let loaderResult = Lock<ErasedLoader.Result?>(nil)
        do {
            // Put the lease number in the `LoadKey`, so that no other caller shares this load.
            let loadKey = LoadKey(cache: index.value, bytes: key.bytes, placement: lease.number)
            let found = try await load(key, by: loader, loadKey, replacing: lease.old) { result in loaderResult.withLock { $0 = result } }
            _ = await end(lease, of: key, loaderResult.withLock { $0 }.map { .loaded($0) } ?? .abandoned)
            return found
        } catch {
            // If the loader did not run to completion, report the lease as abandoned, so that the next caller loads the key.
            let end: LoadLease.Outcome = loads.isShuttingDown ? .abandoned : LoadLease.Outcome(error)
            guard let fallback = await self.end(lease, of: key, end), fallback.stamp != undecodable else { throw error }
            return fallback
        }
    }

    private func load(
        _ key: HashedKey,
        by loader: ErasedLoader,
        _ loadKey: LoadKey,
        replacing old: FoundValue?,
        _ onResult: @escaping @Sendable (ErasedLoader.Result) -> Void = { _ in }
    ) async throws -> FoundValue? {
        counters.add(.fallbackLoads)
        let depth = LoadContext.currentDepth
        let miss = localMiss(of: key, loadKey) { stamp in
            await self.loadUnstored(key, by: loader, stamp: stamp, callerDepth: depth, replacing: old, onResult)
        }
        guard case .found(let found) = try result(of: await fallbackLoads.load(miss)) else { return nil }
        return found
    }

    /// Calls the loader in the current task and does not store its result.
    /// - Parameters:
    ///   - callerDepth: The ``LoadContext/depth`` of the read that caused the load.
    ///   - onResult: Receives the loader's result.
    func loadUnstored(
        _ key: HashedKey,
        by loader: ErasedLoader,
        stamp: Stamp,
        callerDepth: Int = LoadContext.currentDepth,
        replacing old: FoundValue? = nil,
        _ onResult: (ErasedLoader.Result) -> Void = { _ in }
    ) async -> LoadResult {
        await storeLoadResult(key, stamp, checksResult: mayServeStale, since: ClusterClock.monotonicNanoseconds, fill: { _ in false }) {
            let context = LoadContext(depth: callerDepth + 1, cache: self)
            let old = loader.receivesOldValue ? old : nil
            guard var result = try await context.run({ try await callLoader(loader, for: key, old: old) }) else { return nil }
            resolveTTL(of: &result, key)
            onResult(result)
            return result
        }
    }

    /// Chooses the TTL of a value that a caller has loaded. Otherwise, the caller and the key's owner would apply different jitter.
    package func resolveTTL(of result: inout ErasedLoader.Result, _ key: HashedKey) {
        if result.value != nil {
            result.ttl = ttl(result.ttl, key.hash)
        }
    }

    /// Converts a load's result into the outcome of a local read, or throws the load's error. Returns `nil` if another load is needed.
    package func result(of load: LoadResult) throws -> ReadOutcome? {
        switch load {
        case .value(let loaded):
            .found(FoundValue(loaded))
        case .absent(let ttl):
            absentOutcome(ttlMilliseconds: ttl)
        case .lease(let lease):
            .lease(lease)
        case .tooLarge, .notServing:
            nil
        case .refused:
            throw EngineError(.overloaded, "Cache \"\(name)\" is overloaded. \(TooManyLoads())", underlying: TooManyLoads())
        case .failed(let error):
            throw error
        }
    }

    /// Reports the outcome of a lease to the key's owner, and waits until the value is stored.
    /// - Returns: A cached value to serve instead if the load failed, or `nil` if there is none.
    package func end(_ lease: LoadLease, of key: HashedKey, _ end: LoadLease.Outcome) async -> FoundValue? {
        let fence = invalidationFence(for: key)
        guard var found = await report(end, of: lease, key), !isInvalidated(found, of: key, by: fence) else { return nil }
        found.isCacheable = false  // The owner has not registered this peer for invalidations.
        return found
    }

    private func report(_ end: LoadLease.Outcome, of lease: LoadLease, _ key: HashedKey) async -> FoundValue? {
        let known = lease.old?.stamp ?? .zero
        switch lease.grantor {
        case .ungranted:
            return end.isFailure && !pendingRemovals.covers(key, of: self) ? await consistency.expired(key) : nil
        case .local:
            if end.isAbandoned {
                loads.abandon(lease.number)
                return nil
            }
            return await withCheckedContinuation { continuation in
                let isDelivered = loads.deliver(end, by: lease.number) {
                    continuation.resume(returning: $0.hasFailed ? self.staleValue(key, known: known) : nil)
                }
                if !isDelivered {
                    continuation.resume(returning: end.isFailure ? staleValue(key, known: known) : nil)
                }
            }
        case .remote(let owner):
            let end = end.limited(to: cluster.valueBytesMax)
            func post(_ end: LoadLease.Outcome) -> Bool {
                cluster.post(message(end, of: lease, key), to: owner)
            }
            // A cancelled task cannot wait for a response, so send the lease's outcome as a one-way message.
            if Task.isCancelled {
                if !post(end) {
                    _ = post(.abandoned)
                }
                return nil
            }
            // If the owner may not have received the outcome, also abandon the lease, so that other readers stop waiting. This is safe
            // because the owner ignores a second outcome for the same lease.
            switch await cluster.call(owner, message(end, of: lease, key), timeout: cluster.defaultTimeout) {
            case .value(let stale, _, _) where end.isFailure:
                return stale
            case .rejected(.valueTooLarge):
                _ = post(.tooLarge)
            case .rejected(.overloaded):
                _ = post(.abandoned)
            case .unanswered:
                _ = post(.abandoned)
                if end.isFailure {
                    return await consistency.expired(key)
                }
            default:
                break
            }
            return nil
        }
    }

    /// Returns the cached value, possibly stale, to serve to a caller whose loader failed.
    func staleValue(_ key: HashedKey, known: Stamp) -> FoundValue? {
        guard case .value(let found) = keyHolder.cachedFallback(key, known: known) else { return nil }
        if found.ttlMilliseconds == 0 {
            counters.add(.expiredHits)
        }
        return found
    }
}

// MARK: On the wire

extension UntypedCache {
    fileprivate func message(_ end: LoadLease.Outcome, of lease: LoadLease, _ key: HashedKey) -> Message {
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
        case .tooLarge:
            outcome = .tooLarge
        case .abandoned:
            outcome = .abandoned
        }
        return message(.endLease(lease.number, replacing: lease.old?.stamp ?? .zero, outcome), key: key.bytes, content: content)
    }
}

/// An error that a remote caller's loader threw. Only its description is sent over the network.
struct RemoteLoaderError: Error, CustomStringConvertible {
    let description: String
}

extension LoadLease.Outcome {
    var isAbandoned: Bool {
        if case .abandoned = self {
            true
        } else {
            false
        }
    }

    var isFailure: Bool {
        if case .failed = self {
            true
        } else {
            false
        }
    }

    /// Converts the lease holder's error to an outcome. Cancellation and overload count as `abandoned`, so another caller loads the key.
    package init(_ error: any Error) {
        let hasNotRun = Task.isCancelled || error is CancellationError || error.coded?.underlying is TooManyLoads
        self = hasNotRun ? .abandoned : .failed(error)
    }

    init(_ outcome: Request.LeaseOutcome, _ message: IncomingMessage) {
        switch (outcome, Content(message.content)) {
        case (.abandoned, _):
            self = .abandoned
        case (.tooLarge, _):
            self = .tooLarge
        case (.failed, _):
            self = .failed(RemoteLoaderError(description: String(decoding: message.body, as: UTF8.self)))
        case (_, .value(let bytes, let ttl, _, let tags)):
            self = .loaded(.init(value: (bytes, nil), ttl: ttl, isStored: outcome == .loaded, tags: tags))
        case (_, .absence(let ttl)):
            self = .loaded(.init(ttl: ttl, isStored: outcome == .loaded))
        case (_, .tombstone):
            self = .loaded(.init(isStored: outcome == .loaded))
        }
    }

    func limited(to valueBytesMax: Int) -> Self {
        guard case .loaded(let result) = self, let value = result.value, value.bytes.readableBytes > valueBytesMax else { return self }
        return result.isStored ? .tooLarge : .abandoned
    }
}

extension CacheRequest {
    func endLease(_ number: UInt64, replacing known: Stamp, _ outcome: Request.LeaseOutcome) {
        let cache = cache
        let key = key
        let reply = reply
        let end = LoadLease.Outcome(outcome, message)
        guard let loads = callers.removeLease(number, of: cache, reply.connection) else {
            return reply.reject(.discarded)
        }
        if end.isAbandoned {
            loads.abandon(number)
            return reply.send(.ok)
        }
        let isDelivered = loads.deliver(end, by: number) { result in
            guard result.hasFailed else {
                return reply.send(.ok)
            }
            guard let found = cache.staleValue(key, known: known) else {
                return reply.send(.loadFailed())
            }
            reply.send(.value(found))
        }
        if !isDelivered {
            reply.reject(.discarded)
        }
    }
}
