internal import PeerCacheEngine

/// The outcome of one `take`. It states the end of the window as a duration, because the clocks of the peers can differ.
///
/// The encoding is big-endian and gives times in milliseconds. The decoder ignores trailing bytes, so that a later version can add fields.
struct RateLimitAnswer: Sendable {
    let isAllowed: Bool
    /// How much of the limit has been used, including this request if it was allowed.
    let count: UInt64
    let timeLeft: TimeSpan
    /// Whether the caller counted on its own. This is not sent.
    var isLocal = false
}

extension RateLimitAnswer {
    /// The size of the flag, the count and the time left.
    private static let encodedSize = 17

    init?(_ buffer: ByteBuffer) {
        var buffer = buffer
        guard let (isAllowed, count, left) = buffer.readMultipleIntegers(as: (UInt8, UInt64, UInt64).self) else { return nil }
        let timeLeft = TimeSpan.milliseconds(Int64(clamping: left))
        self.init(isAllowed: isAllowed != 0, count: count, timeLeft: min(timeLeft, RateLimitRequest.periodMax))
    }

    var buffer: ByteBuffer {
        var buffer = ByteBufferAllocator().buffer(capacity: Self.encodedSize)
        buffer.writeMultipleIntegers(UInt8(isAllowed ? 1 : 0), count, UInt64(timeLeft.milliseconds))
        return buffer
    }
}
