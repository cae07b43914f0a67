internal import PeerCacheEngine

// The fixed-window algorithm, and the formats in which peers store and exchange its state. All times are in milliseconds, and all integers
// are big-endian. Decoders ignore trailing bytes, so that a later version can append fields.

/// The parameters of one `take`. The request carries the limit, so the key's owner can count without having created the limiter.
struct RateLimitRequest: Sendable {
    /// The longest period, which is 365 days.
    static let periodMax: UInt64 = 365 * 24 * 60 * 60 * 1000

    let limit: UInt64
    let period: UInt64
    let cost: UInt64
    /// The amount to subtract from the count. Unless it is zero, `cost` is ignored.
    var refund: UInt64 = 0
    /// The window that the caller last saw. The owner continues from it if the key has no stored window, for example after an eviction.
    var lastSeen = RateWindow()

    var isRefund: Bool { refund > 0 }

    /// The request that gives this request's cost back. Its own cost exceeds every limit, so an owner that predates refunds denies it and
    /// changes nothing.
    var asRefund: RateLimitRequest { RateLimitRequest(limit: limit, period: period, cost: .max, refund: cost) }
}

extension RateLimitRequest {
    /// The size of the limit, period and cost. The other fields are sent only if they are used.
    private static let shortSize = 3 * fieldSize
    private static let fullSize = 6 * fieldSize
    private static let fieldSize = MemoryLayout<UInt64>.size

    init?(_ bytes: UnsafeRawBufferPointer) {
        guard bytes.count >= Self.shortSize else { return nil }
        func field(_ index: Int) -> UInt64 {
            UInt64(bigEndian: bytes.loadUnaligned(fromByteOffset: index * Self.fieldSize, as: UInt64.self))
        }
        self.init(limit: field(0), period: field(1), cost: field(2))
        guard 1...Self.periodMax ~= period else { return nil }
        guard bytes.count >= Self.fullSize else { return }
        refund = field(3)
        lastSeen = RateWindow(start: field(4), count: field(5))
    }

    var bytes: [UInt8] {
        let fields = (
            limit.bigEndian, period.bigEndian, cost.bigEndian, refund.bigEndian, lastSeen.start.bigEndian, lastSeen.count.bigEndian
        )
        let size = isRefund || lastSeen.count > 0 ? Self.fullSize : Self.shortSize
        return withUnsafeBytes(of: fields) { Array($0.prefix(size)) }
    }
}

/// The outcome of one `take`. It states the end of the window as a duration, because the clocks of the peers can differ.
struct RateLimitAnswer: Sendable {
    let isAllowed: Bool
    /// How much of the limit has been used, including this request if it was allowed.
    let count: UInt64
    let millisecondsLeft: UInt64
    /// Whether the caller counted on its own. This is not sent.
    var isLocal = false
}

extension RateLimitAnswer {
    /// The size of the flag, the count and the time left.
    private static let encodedSize = 17

    init?(_ buffer: ByteBuffer) {
        var buffer = buffer
        guard let (isAllowed, count, left) = buffer.readMultipleIntegers(as: (UInt8, UInt64, UInt64).self) else { return nil }
        self.init(isAllowed: isAllowed != 0, count: count, millisecondsLeft: min(left, RateLimitRequest.periodMax))
    }

    var buffer: ByteBuffer {
        var buffer = ByteBufferAllocator().buffer(capacity: Self.encodedSize)
        buffer.writeMultipleIntegers(UInt8(isAllowed ? 1 : 0), count, millisecondsLeft)
        return buffer
    }
}

/// A key's current window. It records its start instead of its end, so that a deploy can change the period of open windows.
struct RateWindow: Sendable {
    /// The size of the start and the count in the store.
    private static let encodedSize = 16

    /// The cluster time of the window's first request. The default is a window that ended long ago.
    var start: UInt64 = 0
    var count: UInt64 = 0

    /// Applies a refund, or counts the request if it fits. If this window has ended, the request opens a new one.
    mutating func take(_ request: RateLimitRequest, now: UInt64) -> RateLimitAnswer {
        // The start can lie in the future if it was recorded by a peer whose clock is ahead.
        var age = now - min(now, start)
        if count == 0 || age >= request.period {
            start = now
            count = 0
            age = 0
        }
        if request.isRefund {
            count -= min(count, request.refund)
            return RateLimitAnswer(isAllowed: true, count: count, millisecondsLeft: request.period - age)
        }

        let remaining = request.limit - min(count, request.limit)
        let isAllowed = request.cost <= remaining
        if isAllowed {
            count += request.cost
        }
        return RateLimitAnswer(isAllowed: isAllowed, count: count, millisecondsLeft: request.period - age)
    }

    /// Applies a request to a window from the store.
    /// - Returns: The answer, and the content to store if the entry must change.
    static func take(_ request: RateLimitRequest, from stored: FoundValue?, now: UInt64) -> (RateLimitAnswer, Content?) {
        var window = RateWindow(start: min(request.lastSeen.start, now), count: request.lastSeen.count)
        var bytes = stored?.bytes
        if let (start, count) = bytes?.readMultipleIntegers(as: (UInt64, UInt64).self) {
            window = RateWindow(start: start, count: count)
        }
        let answer = window.take(request, now: now)

        // A refund is stored even if it leaves a count of zero. Otherwise, the next caller would restore the count that it last saw.
        let isChanged = request.isRefund || (answer.isAllowed && request.cost > 0)
        // The entry must last as long as the window. It does not if it was evicted, or if a deploy has made the period longer.
        let outlastsEntry = window.count > 0 && (stored?.ttlMilliseconds ?? 0) < answer.millisecondsLeft
        guard isChanged || outlastsEntry else {
            return (answer, nil)
        }

        var buffer = ByteBufferAllocator().buffer(capacity: encodedSize)
        buffer.writeMultipleIntegers(window.start, window.count)
        // The store can expire an entry up to one tick early, which would end the window too soon.
        let ttl = Duration.milliseconds(answer.millisecondsLeft + 2 * Tick.milliseconds)
        return (answer, .value(buffer, ttl: ttl, isFill: false))
    }
}
