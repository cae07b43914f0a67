/// Shortens TTLs by a pseudorandom amount, so that values that were stored together do not expire together.
package struct Jitter: Hashable, Sendable {
    /// The largest fraction by which a TTL is shortened, in units of 1/65,536.
    package let scaledFraction: UInt64

    package static let none = Jitter(scaledFraction: 0)

    /// Creates a jitter from a fraction, which is clamped to `0..<1`.
    package init(_ fraction: Double) {
        self.init(scaledFraction: UInt64(max(0, min(fraction, 1)) * 65_536))
    }

    /// Creates a jitter from a fraction in units of 1/65,536, which is capped at 65,535.
    package init(scaledFraction: UInt64) {
        self.scaledFraction = min(scaledFraction, 65_535)
    }

    /// Shortens `ttl` by a pseudorandom fraction below ``scaledFraction``. The key's `hash` and the write's approximate time are the seed.
    package func shorten(_ ttl: Duration, hash: UInt64, clock: UInt64) -> Duration {
        guard scaledFraction > 0 else { return ttl }
        var random = SplitMix64(seed: hash ^ clock)
        let (seconds, attoseconds) = (ttl / 65_536 * Int((scaledFraction * (random.next() >> 48)) >> 16)).components
        // Subtract whole milliseconds. A request would round a fractional TTL up, so the entry would expire later on the replica.
        return ttl - .seconds(seconds) - .milliseconds(attoseconds / 1_000_000_000_000_000)
    }
}
