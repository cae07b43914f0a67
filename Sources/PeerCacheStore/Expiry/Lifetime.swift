package import PeerCacheCore

/// Computes when an entry expires.
package enum Lifetime {
    /// The longest lifetime, about 4.3 years. Two ticks can only be compared if they are at most `Tick.horizon` apart. The longest lifetime
    /// is 18 hours less than the horizon, so that an expiry time still compares correctly after the clock steps back.
    static let ticksMax = Int64(Tick.horizon) - (1 << 20)
    /// A tick is 2^6 milliseconds.
    private static let tickShift: UInt64 = 6
    private static let attosecondsPerMillisecond: Int64 = 1_000_000_000_000_000

    /// Returns `stampTime + ttl + staleWindow`, rounded down to a 64 ms tick so that all replicas agree. The result is capped at `now` plus
    /// ``ticksMax``. No input causes an overflow.
    /// - Returns: `nil` if the entry has already expired. Without a stale window, a `ttl` of zero or less always returns `nil`.
    package static func expiry(of stamp: Stamp, ttl: Duration, staleWindow: UInt32 = 0, now: Tick) -> Tick? {
        guard ttl > .zero || staleWindow > 0 else { return nil }

        // The stamp's time has 48 bits and the lifetime has 63 bits, so their sum fits in a `UInt64`. The shifted sum fits in an `Int64`.
        let endMilliseconds = stamp.milliseconds + milliseconds(of: ttl)
        let lifetimeTicks = Int64(endMilliseconds >> tickShift) - Int64(stamp.milliseconds >> tickShift)
        let ticksUntilStamp = Int64(now.distance(to: Tick(milliseconds: stamp.milliseconds)))
        let ticksLeft = ticksUntilStamp + lifetimeTicks + Int64(staleWindow)
        guard ticksLeft > 0 else { return nil }
        return Tick(now.value &+ UInt32(min(ticksLeft, ticksMax)))
    }

    /// Converts a TTL to whole milliseconds. The result is `Int64.max` if the conversion overflows, and otherwise at least zero.
    private static func milliseconds(of ttl: Duration) -> UInt64 {
        let (seconds, attoseconds) = ttl.components
        let wholeSeconds = seconds.multipliedReportingOverflow(by: 1000)
        let total = wholeSeconds.partialValue.addingReportingOverflow(attoseconds / attosecondsPerMillisecond)
        if wholeSeconds.overflow || total.overflow {
            return UInt64(Int64.max)
        }
        return UInt64(max(0, total.partialValue))
    }
}
