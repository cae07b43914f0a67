/// A transaction's lock on keys, held at their owner. The lock expires, so a caller that crashes or stalls cannot block the keys for long.
package struct KeyLock: Sendable {
    /// How long a lock stays valid after its ``deadline``. The transaction uses this time to compute and write its result.
    package static let gracePeriod = TimeSpan.seconds(2)
    /// How long a caller keeps waiting for a response after the deadline. The owner checks timeouts only every 100 ms, so it can be late.
    package static let replyTime = TimeSpan.milliseconds(500)

    /// Identifies the transaction. Its writes carry the token in their `updateLock` field.
    package let token: UInt64
    package let isReadOnly: Bool
    /// The monotonic time at which the transaction stops waiting for locks.
    package let deadline: MonotonicTime
    /// The connection to the caller, or nil if the caller is in this process.
    package var connection: PeerConnection?

    /// Returns a random token. Its top bit is set, so it cannot equal the number of an update lock.
    package static func makeToken() -> UInt64 {
        let topBit: UInt64 = 1 << 63
        return PeerRandom.number(in: topBit...UInt64.max)
    }

    package func hasExpired(at now: MonotonicTime) -> Bool {
        now - deadline > Self.gracePeriod || connection?.acceptsRequests == false
    }

    package init(token: UInt64, isReadOnly: Bool, deadline: MonotonicTime, connection: PeerConnection? = nil) {
        self.token = token
        self.isReadOnly = isReadOnly
        self.deadline = deadline
        self.connection = connection
    }
}
