package import PeerCacheCore

/// Computes when an entry expires.
package enum Lifetime {
    /// The longest lifetime, about 4.3 years. Two ticks can only be compared if they are at most `Tick.horizon` apart. The longest lifetime
    /// is 18 hours less than the horizon, so that an expiry time still compares correctly after the clock steps back.
    static var longest: TickSpan { TickSpan(ticks: Tick.horizon.ticks - (1 << 20)) }

    /// Returns `stampTime + ttl + staleWindow`, rounded down to a 64 ms tick so that all replicas agree. The result is capped at `now` plus
    /// ``longest``. No input causes an overflow.
    /// - Returns: `nil` if the entry has already expired. Without a stale window, a `ttl` of zero or less always returns `nil`.
    package static func expiry(of stamp: Stamp, ttl: Duration, staleWindow: TickSpan = .zero, now: Tick) -> Tick? {
        guard ttl > .zero || staleWindow > .zero else { return nil }

        // The stamp's time has 48 bits and the lifetime has 63 bits, so their sum is exact.
        let end = stamp.time + timeToLive(ttl)
        // Count from `now` in 64 bits, because a `Tick` wraps around and could not represent a very long lifetime.
        let lifetimeTicks = Tick.count(until: end) - Tick.count(until: stamp.time)
        let ticksUntilStamp = Int64(now.distance(to: Tick(at: stamp.time)))
        let ticksLeft = ticksUntilStamp + lifetimeTicks + Int64(staleWindow.ticks)
        guard ticksLeft > 0 else { return nil }
        return now.later(by: min(TickSpan(ticks: UInt32(clamping: ticksLeft)), longest))
    }

    /// Converts a TTL to whole milliseconds. The result is `Int64.max` if the conversion overflows, and otherwise at least zero.
    private static func timeToLive(_ ttl: Duration) -> TimeToLive {
        let (seconds, attoseconds) = ttl.components
        let wholeSeconds = seconds.multipliedReportingOverflow(by: 1000)
        let total = wholeSeconds.partialValue.addingReportingOverflow(attoseconds / Duration.attosecondsPerMillisecond)
        if wholeSeconds.overflow || total.overflow {
            return TimeToLive(milliseconds: UInt64(Int64.max))
        }
        return TimeToLive(milliseconds: UInt64(max(0, total.partialValue)))
    }
}
