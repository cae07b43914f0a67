internal import PeerCacheEngine

/// The result of ``RateLimiter/take(_:cost:)``.
public struct RateLimitDecision: Sendable, Hashable {
    /// Whether the request may proceed.
    public let isAllowed: Bool
    /// How much of the limit is left in the current window.
    public let remaining: Int
    /// The time until the current window ends.
    public let resetAfter: Duration
    /// Whether this instance counted on its own, because the key's owner was unreachable.
    public let isLocal: Bool
    /// Whether the request can never be allowed, because its cost is higher than the whole limit.
    public internal(set) var costExceedsLimit = false

    /// How long the client must wait, or nil if the request is allowed. Waiting does not help if ``costExceedsLimit`` is true.
    public var retryAfter: Duration? { isAllowed ? nil : resetAfter }

    /// ``retryAfter`` in whole seconds, rounded up, for the HTTP header `Retry-After`.
    public var retryAfterSeconds: Int? {
        guard let retryAfter else { return nil }
        let seconds = (retryAfter.millisecondsRoundedUp + Duration.millisecondsPerSecond - 1) / Duration.millisecondsPerSecond
        return Int(clamping: seconds)
    }
}
