internal import PeerCacheCore

/// Limits how often `GossipMachine` flushes urgent updates, so that a burst of status changes does not cause a burst of messages.
///
/// It is a token bucket. Flushes are at least 20 ms apart, and limited to 10 per second on average.
struct FlushLimiter: Sendable {
    private static let minimumGap = Duration.milliseconds(20)
    private static let tokensMax = 10
    private static let tokenInterval = Duration.milliseconds(100)

    private var tokens = Self.tokensMax
    private var refilledAt = Instant.zero
    private var lastFlushAt: Instant?

    /// Returns the earliest time for the next flush.
    mutating func nextFlushTime(now: Instant) -> Instant {
        refill(now: now)
        let tokenAvailableAt = tokens > 0 ? now : refilledAt + Self.tokenInterval
        guard let lastFlushAt else { return tokenAvailableAt }
        return max(tokenAvailableAt, lastFlushAt + Self.minimumGap)
    }

    mutating func recordFlush(at now: Instant) {
        tokens = max(0, tokens - 1)
        lastFlushAt = now
    }

    private mutating func refill(now: Instant) {
        let elapsed = now - refilledAt
        let elapsedIntervals = TimeSpan(elapsed) / TimeSpan(Self.tokenInterval)
        guard elapsedIntervals > 0 else { return }
        let newTokens = min(elapsedIntervals, Self.tokensMax - tokens)
        tokens += newTokens
        refilledAt = now
    }
}
