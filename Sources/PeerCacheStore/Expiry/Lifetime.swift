package import PeerCacheCore

/// Computes when an entry expires.
package enum Lifetime {
    /// The longest lifetime, about 4.3 years. Two ticks can only be compared if they are at most `Tick.horizon` apart. The longest lifetime
    /// is 18 hours less than the horizon, so that an expiry time still compares correctly after the clock steps back.
    static let ticksMax = Int64(Tick.horizon) - (1 << 20)

    /// Returns `stampTime + ttl + staleWindow`, rounded down to a 64 ms tick so that all replicas agree. The result is capped at `now` plus
    /// ``ticksMax``. No input causes an overflow.
    /// - Returns: `nil` if the entry has already expired. Without a stale window, a `ttl` of zero or less always returns `nil`.
    package static func expiry(of stamp: Stamp, ttl: Duration, staleWindow: UInt32 = 0, now: Tick) -> Tick? {
        guard ttl > .zero || staleWindow > 0 else { return nil }
        let (seconds, attoseconds) = ttl.components
        let (scaled, overflow) = seconds.multipliedReportingOverflow(by: 1000)
        let (milliseconds, overflowed) = scaled.addingReportingOverflow(attoseconds / 1_000_000_000_000_000)
        let lifetime = overflow || overflowed ? UInt64(Int64.max) : UInt64(max(0, milliseconds))
        // The stamp's time has 48 bits and the lifetime has 63 bits, so their sum fits in a `UInt64`. The shifted sum fits in an `Int64`.
        let ticks = Int64((stamp.milliseconds + lifetime) >> 6) - Int64(stamp.milliseconds >> 6)
        let left = Int64(now.distance(to: Tick(milliseconds: stamp.milliseconds))) + ticks + Int64(staleWindow)
        guard left > 0 else { return nil }
        return Tick(now.value &+ UInt32(min(left, ticksMax)))
    }
}
