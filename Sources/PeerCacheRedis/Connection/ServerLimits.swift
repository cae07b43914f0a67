internal import PeerCacheTransport

/// Bounds that protect the process that answers.
struct ServerLimits: Sendable {
    var connectionsMax = 4096
    var keyBytesMax = 1024
    var valueBytesMax = 6 << 20
    /// Says it to clients, and what to change.
    var valueLimit = "the limit is 6291456"
    /// Of all values in one reply.
    var replyBytesMax = 64 << 20
    /// Of commands that have arrived in part, of all clients together, without the first 64 KiB of each.
    var inputBytesMax = 64 << 20

    static let lockTimeoutNanoseconds: Int64 = 2_000_000_000
    /// The time that each key adds to the lock timeout.
    static let lockTimeoutNanosecondsPerKey: Int64 = 500_000

    /// The monotonic time at which a command gives up waiting for the locks of its keys. It always gets time for one attempt.
    /// - Parameter start: The monotonic time at which the command's timeout began.
    func lockDeadline(keyCount: Int, since start: Int64 = ClusterClock.monotonicNanoseconds) -> Int64 {
        max(start + Self.lockTimeoutNanoseconds, ClusterClock.monotonicNanoseconds + 250_000_000)
            + Int64(keyCount) * Self.lockTimeoutNanosecondsPerKey
    }

    /// The limits for a key whose owner may accept only shorter values than this peer.
    func capped(byOwner bytesMax: Int) -> ServerLimits {
        guard bytesMax < valueBytesMax else { return self }
        var limits = self
        (limits.valueBytesMax, limits.valueLimit) = (bytesMax, "the limit of the key's owner is \(bytesMax)")
        return limits
    }

    /// What a client may send that has told the password.
    var parser: RespParser.Limits {
        var limits = RespParser.Limits()
        limits.argumentBytesMax = max(valueBytesMax, RespParser.lineBytesMax)
        limits.commandBytesMax = 4 * limits.argumentBytesMax
        return limits
    }
}
