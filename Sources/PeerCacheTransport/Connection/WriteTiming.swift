internal import PeerCacheCore

/// Specifies when a connection writes a message to its socket. Messages stay in order, whatever their timings.
package enum WriteTiming: Sendable {
    case immediate
    /// For messages that no call waits for. A connection that is swept every 25 ms adds them to its next write, which saves a
    /// system call, an encryption and a wake-up on both sides. Its next sweep sends any that are left.
    case deferrable

    /// A request with a shorter timeout is never deferred, because it might time out while it waits.
    static let deferrableTimeoutMin = TimeSpan.milliseconds(500)
    /// This many deferrable one-way messages between two sweeps cost more than frequent sweeps do, so the connection begins to defer them.
    static let burstCountMin = 8
    /// More bytes are not deferred, because they would delay the request that takes them along.
    static let deferredBytesMax = 8 * 1024
}
