internal import NIOCore
internal import PeerCacheCore
internal import PeerCacheTransport

/// The limits that keep Redis clients from exhausting the resources of the process.
struct ServerLimits: Sendable {
    var connectionsMax = 4096
    var keyBytesMax = 1024
    var valueBytesMax = 6 << 20
    /// The text that error messages use to state the value size limit and explain how to change it.
    var valueLimitMessage = "the limit is 6291456"
    /// The maximum total size of the values in one reply.
    var replyBytesMax = 64 << 20
    /// The maximum total size of the values that a ``CommandBatch`` reads under locks, and of the replies to a ``WriteBatch``.
    let batchBytesMax = 1 << 20
    /// The limit of the ``ClientMemory``.
    var clientBytesMax = 8 << 20
    /// How long a client that has the turn in the ``ClientMemory`` may neither send nor read while other clients wait.
    var stallTimeout = TimeAmount.seconds(1)

    static let lockTimeout = TimeSpan.seconds(2)
    static let lockTimeoutPerKey = TimeSpan.microseconds(500)
    /// The time that a command always gets for one more attempt to lock its keys.
    private static let lockAttemptTime = TimeSpan.milliseconds(250)

    /// Returns the monotonic time at which a command stops waiting for its key locks. The deadline always allows at least one attempt.
    /// - Parameter start: The monotonic time at which the command's timeout began.
    func lockDeadline(keyCount: Int, since start: MonotonicTime = ClusterClock.monotonicNow) -> MonotonicTime {
        let regularDeadline = start + Self.lockTimeout
        let earliestDeadline = ClusterClock.monotonicNow + Self.lockAttemptTime
        let timeForKeys = Self.lockTimeoutPerKey * keyCount
        return max(regularDeadline, earliestDeadline) + timeForKeys
    }

    /// Returns the monotonic time at which a ``CommandBatch`` stops waiting for its key locks. The time is short, because a batch that
    /// waits for a stalled owner blocks the keys that it has locked at other owners, and its commands can also run without locks.
    func batchLockDeadline(keyCount: Int) -> MonotonicTime {
        let timeForKeys = Self.lockTimeoutPerKey * keyCount
        return ClusterClock.monotonicNow + Self.lockAttemptTime + timeForKeys
    }

    /// Returns these limits, with the value size limit lowered to `bytesMax`. A key's owner may have a lower limit than this peer.
    func capped(byOwner bytesMax: Int) -> ServerLimits {
        guard bytesMax < valueBytesMax else { return self }
        var limits = self
        limits.valueBytesMax = bytesMax
        limits.valueLimitMessage = "the limit of the key's owner is \(bytesMax)"
        return limits
    }

    /// The parser limits for an authenticated client.
    var parser: RespParser.Limits {
        var limits = RespParser.Limits()
        limits.argumentBytesMax = max(valueBytesMax, RespParser.lineBytesMax)
        limits.commandBytesMax = 4 * limits.argumentBytesMax
        return limits
    }
}
