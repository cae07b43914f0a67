public import PeerCache
internal import PeerCacheEngine

/// Limits how often each key may do something, counted across all instances of the service.
///
/// A key's first request opens a window that lasts for ``period``, and at most ``limit`` requests are allowed in that window. Create a
/// limiter with `CachePeer.rateLimiter`. The handle is cheap to copy and safe to use from any task.
public struct RateLimiter<Key: CacheKey>: Sendable {
    /// The number of requests that each key may make in one window.
    public let limit: Int
    /// The length of a window.
    public let period: Duration
    fileprivate let client: RateLimitClient

    /// Counts a request if the key's limit allows it. A denied request is not counted.
    ///
    /// This sends at most one request while the key's owner is healthy, and none if this instance has just learned that the limit is used
    /// up. If the owner is slow or unreachable, this instance counts the request on its own. A cancelled task
    /// waits for the owner too, and its request is counted like any other.
    ///
    /// - Parameters:
    ///   - key: Identifies the client, for example by its address or account. It can have any length, because only its hash is stored.
    ///   - cost: How much of the limit the request uses. A cost above ``limit`` is always denied. A cost of zero or less is always allowed
    ///     and counts nothing.
    public func take(_ key: Key, cost: Int = 1) async -> RateLimitDecision {
        let answer = await client.take(hash(of: key), request(cost: UInt64(clamping: cost)))
        return RateLimitDecision(
            isAllowed: answer.isAllowed,
            remaining: max(0, limit - Int(clamping: answer.count)),
            resetAfter: answer.timeLeft.duration,
            isLocal: answer.isLocal,
            costExceedsLimit: cost > limit
        )
    }

    /// Gives back the cost of an allowed request, for example after a successful login if only failures should count.
    ///
    /// The refund applies to the key's current window, even if the request was counted in an earlier one. The count never falls below
    /// zero. Other instances can keep denying the key for 100 ms. Like ``take(_:cost:)``, this ignores cancellation.
    ///
    /// - Parameters:
    ///   - key: The key that was passed to ``take(_:cost:)``.
    ///   - cost: The amount to give back. A cost of zero or less changes nothing.
    /// - Returns: False if the key's owner did not confirm the refund. Do not repeat it then, because it may have taken effect.
    @discardableResult
    public func refund(_ key: Key, cost: Int = 1) async -> Bool {
        await client.refund(hash(of: key), request(cost: UInt64(clamping: cost)))
    }

    /// Clears a key's count, so that its next request opens a new window. Other instances can keep denying the key for 100 ms.
    ///
    /// - Returns: False if the key's owner did not confirm the reset. The key may then still be blocked, so try again later.
    @discardableResult
    public func reset(_ key: Key) async -> Bool {
        await client.refund(hash(of: key), request(cost: .max))
    }

    private func hash(of key: Key) -> UInt64 {
        key.withKeyBytes { client.cache.descriptor.secret.hash($0) }
    }

    private func request(cost: UInt64) -> RateLimitRequest {
        RateLimitRequest(limit: UInt64(limit), period: TimeSpan(period).roundedUpToMilliseconds, cost: cost)
    }
}

extension CachePeer {
    /// Creates a rate limiter. Limiters with the same name share their counts across the cluster.
    ///
    /// If an argument is invalid, the error is logged, and a later `run()` throws `.invalidConfiguration`. If this peer already has a
    /// limiter with this name and another limit, a warning is logged. With another period or `memoryMax`, `run()` throws.
    ///
    /// - Parameters:
    ///   - name: The name of the limiter, 1...100 bytes of UTF-8.
    ///   - key: The type that identifies a client.
    ///   - limit: The number of requests that each key may make in one window. Zero denies all requests.
    ///   - period: The length of a window, 1 ms...365 days.
    ///   - memoryMax: The most memory that the counts may use in each peer's store. Defaults to 1/32 of the peer's `memory`, but at least
    ///     1 MiB. If the counts need more, the limiter forgets keys that have not been used recently.
    public func rateLimiter<Key: CacheKey>(
        _ name: String,
        key: Key.Type,
        limit: Int,
        per period: Duration,
        memoryMax: CachePeerConfiguration.ByteCount? = nil
    ) -> RateLimiter<Key> {
        let validPeriod = min(max(period, .milliseconds(1)), RateLimitRequest.periodMax.duration)
        let plugin = engine.plugins.first { RateLimitServer(callers: engine.callers) }
        let firstPeriod = plugin.firstPeriods.state(named: name) { period }
        var problem: String?
        if limit < 0 {
            problem = "the limit is \(limit); use zero or more"
        } else if period != validPeriod {
            problem = "the period is \(period); use 1 ms...365 days"
        } else if period != firstPeriod {
            problem = "the period is \(period), but it is \(firstPeriod) in another limiter with this name; give each limiter its own name"
        }
        validate("rate limiter", named: name, problem: problem)

        let defaultBytesMax = max(ByteStore.quotaMin, memoryBytes / 32)
        let bytesMax = memoryMax?.bytes ?? defaultBytesMax
        var options = CacheOptions.bestEffort()
        options.nearFor = .zero
        options.memoryMax = .bytes(bytesMax)
        options.tier = false
        options.acrossRegions = .nothing
        options.announcesMemoryMax = true

        let counts = cache(RateLimitServer.cachePrefix + name, key: UInt64.self, value: ByteBuffer.self, options: options)
        let local = plugin.limiters.state(named: name) { LocalCounts() }

        let settings = "\(limit) per \(period), key \(Key.self)"
        plugin.firstSettings.check(settings, name: name, logger: logger)
        return RateLimiter(limit: max(0, limit), period: validPeriod, client: RateLimitClient(cache: counts.untyped, local: local))
    }
}
