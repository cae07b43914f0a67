internal import PeerCacheEngine

/// A key's current window. It records its start instead of its end, so that a deploy can change the period of open windows.
///
/// The encoding is big-endian and gives times in milliseconds. The decoder ignores trailing bytes, so that a later version can add fields.
struct RateWindow: Sendable {
    /// The result of applying a request to a stored window.
    struct Outcome {
        let answer: RateLimitAnswer
        /// The content to store, or nil if the entry need not change.
        let content: Content?
    }

    /// The store rounds an expiry down to a tick, which could end a window too soon. One extra tick of TTL makes up for that, and the
    /// second is a safety margin.
    private static let ttlPadding = Tick.length * 2
    /// The size of the start and the count in the store.
    private static let encodedSize = 16

    /// The cluster time of the window's first request. The default is a window that ended long ago.
    var start = WallTime.distantPast
    var count: UInt64 = 0

    /// Applies a refund, or counts the request if it fits. If this window has ended, the request opens a new one.
    mutating func take(_ request: RateLimitRequest, now: WallTime) -> RateLimitAnswer {
        // The start can lie in the future if it was recorded by a peer whose clock is ahead.
        var age = max(.zero, now - start)
        if count == 0 || age >= request.period {
            start = now
            count = 0
            age = .zero
        }
        if request.isRefund {
            count -= min(count, request.refund)
            return RateLimitAnswer(isAllowed: true, count: count, timeLeft: request.period - age)
        }

        let remaining = request.limit - min(count, request.limit)
        let isAllowed = request.cost <= remaining
        if isAllowed {
            count += request.cost
        }
        return RateLimitAnswer(isAllowed: isAllowed, count: count, timeLeft: request.period - age)
    }

    /// Applies a request to a window from the store.
    static func take(_ request: RateLimitRequest, from stored: FoundValue?, now: WallTime) -> Outcome {
        // If no window is stored, for example after an eviction, continue from the window that the caller last saw. Its start is capped,
        // because a caller whose clock is ahead would otherwise prolong the window.
        var window = RateWindow(start: min(request.lastSeen.start, now), count: request.lastSeen.count)
        var bytes = stored?.bytes
        if let (start, count) = bytes?.readMultipleIntegers(as: (UInt64, UInt64).self) {
            window = RateWindow(start: WallTime(milliseconds: start), count: count)
        }
        let answer = window.take(request, now: now)

        // A refund is stored even if it leaves a count of zero. Otherwise, the next caller would restore the count that it last saw.
        let isChanged = request.isRefund || (answer.isAllowed && request.cost > 0)
        // The entry must last as long as the window. It does not if it was evicted, or if a deploy has made the period longer.
        let outlastsEntry = window.count > 0 && (stored?.ttl?.timeSpan ?? .zero) < answer.timeLeft
        guard isChanged || outlastsEntry else {
            return Outcome(answer: answer, content: nil)
        }

        var buffer = ByteBufferAllocator().buffer(capacity: encodedSize)
        buffer.writeMultipleIntegers(window.start.milliseconds, window.count)
        let ttl = answer.timeLeft + ttlPadding
        return Outcome(answer: answer, content: .value(buffer, ttl: ttl.duration, isFill: false))
    }
}
