internal import PeerCacheEngine

/// The caller's side of a rate limiter. It asks the key's owner to count a request, and counts locally if that fails.
struct RateLimitClient: Sendable {
    let cache: UntypedCache
    let local: LocalCounts
    private var cluster: Cluster { cache.cluster }

    /// - Parameter keyHash: The hash of the application's key.
    func take(_ keyHash: UInt64, _ request: RateLimitRequest) async -> RateLimitAnswer {
        let answer = await decide(keyHash, request)
        local.counters.add(answer.isAllowed ? .allowed : .denied)
        if answer.isLocal {
            local.counters.add(.local)
        }
        return answer
    }

    /// Gives a request's cost back, and returns whether the owner has confirmed that.
    func refund(_ keyHash: UInt64, _ request: RateLimitRequest) async -> Bool {
        guard request.cost > 0 else { return true }
        let answer = await decide(keyHash, request.asRefund)
        return !answer.isLocal
    }

    private func decide(_ keyHash: UInt64, _ request: RateLimitRequest) async -> RateLimitAnswer {
        let now = cluster.time
        var request = request
        switch local.lookUp(request, keyHash: keyHash, now: now) {
        case .denied(let denial):
            return denial
        case .askOwner(let lastSeen):
            request.lastSeen = lastSeen
        }

        let keyBytes = withUnsafeBytes(of: keyHash.bigEndian) { Array($0) }
        let key = cache.descriptor.key(keyBytes)
        do {
            let answer = try await askIgnoringCancellation(key, request)
            local.record(answer, to: request, keyHash: keyHash, askedAt: now, answeredAt: cluster.time)
            return answer
        } catch {
            logFailure(error)
            return local.take(request, keyHash: keyHash, now: cluster.time)
        }
    }

    private func logFailure(_ error: any Error) {
        guard local.failureLog.admits() else { return }
        cluster.logger.warning(
            "Rate limiter cannot reach a key's owner; counting locally until the owner responds",
            metadata: [LogKey.cache.rawValue: "\(cache.name)", LogKey.error.rawValue: "\(error)"]
        )
    }

    /// Gets the owner's answer even for a cancelled caller. Otherwise, clients could exceed the limit by closing their connections.
    ///
    /// Cancellation does not interrupt a request to the owner, only the waits before and between requests. The common case therefore
    /// needs no unstructured task, which would leave the caller's executor.
    private func askIgnoringCancellation(_ key: HashedKey, _ request: RateLimitRequest) async throws -> RateLimitAnswer {
        do {
            return try await ask(key, request)
        } catch is CancellationError {
            return try await Task { try await ask(key, request) }.value
        }
    }

    private func ask(_ key: HashedKey, _ request: RateLimitRequest) async throws -> RateLimitAnswer {
        try await Deadline.limit(to: cache.preconditions.prepare()) {
            if let answer = try await askOwner(key, request) {
                return answer
            }
            // The unstructured task ignores cancellation, which would leave the outcome of the update unknown.
            let counting = Task {
                try await update(key, request)
            }
            return try await counting.value
        }
    }

    /// Counts at an owner that has not created any limiter. This is just as exact, but needs two round trips.
    private func update(_ key: HashedKey, _ request: RateLimitRequest) async throws -> RateLimitAnswer {
        try await cache.client.change(key.bytes, waiting: .unlessSlow()) { stored in
            let outcome = RateWindow.take(request, from: stored, now: cluster.time)
            guard let content = outcome.content else { return (.keep, outcome.answer) }
            return (.write(content), outcome.answer)
        }
    }

    /// Returns nil if the owner does not support the request.
    private func askOwner(_ key: HashedKey, _ request: RateLimitRequest) async throws -> RateLimitAnswer? {
        let router = KeyRouter(cluster: cluster)
        let strategy = cache.primaryBackup
        // Like a write, the request is sent again if the owner crashes before it responds. That can count one request twice, which is
        // safer than not counting it. For the same reason, a refund is not sent again.
        return try await router.run(request.isRefund ? .update : .write, key.hash, hasFallback: true) { step, routing, deadline in
            guard case .send(let owner) = step, owner != routing.me else {
                if let answer = RateLimitServer.take(request, key: key, in: cache) {
                    return .done(answer)
                }
                return .failed(.refused(hasSamePlacement: true), strategy.notServingError(for: key))
            }

            let message = cache.descriptor.message(.takeFromRateLimit, key: key.bytes, body: request.bytes)
            let response = await cluster.call(owner, message, timeout: RequestTimeout(deadline), waiting: .unlessSlow())
            switch response {
            case .body(let bytes):
                guard let answer = RateLimitAnswer(bytes) else {
                    throw cache.descriptor.error(of: .rejected(.malformed), from: owner)
                }
                return .done(answer)
            case .rejected(.unsupported):
                return .done(nil)
            case .notOwner(let placement, let reason):
                return strategy.refusedWrite(Refusal(by: owner, reason: reason), under: placement, routing)
            case .unanswered(.timedOut):
                throw EngineError(.peerUnreachable, "The key's owner (\(cluster.describe(owner))) did not respond in time.")
            default:
                return try strategy.unanswered(response, by: owner, mayHaveWritten: true)
            }
        }
    }
}
