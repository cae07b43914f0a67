/// Shortens TTLs by a pseudorandom amount, so that values that were stored together do not expire together.
package struct Jitter: Hashable, Sendable {
    /// The number of binary places in a scaled fraction.
    private static let fractionBits = 16
    /// The scaled fraction that stands for 1.
    private static let whole = 1 << fractionBits

    /// The largest fraction by which a TTL is shortened, in units of 1/65,536.
    package let scaledFraction: UInt64

    package static let none = Jitter(scaledFraction: 0)

    /// Creates a jitter from a fraction, which is clamped to `0..<1`.
    package init(_ fraction: Double) {
        let clamped = max(0, min(fraction, 1))
        self.init(scaledFraction: UInt64(clamped * Double(Self.whole)))
    }

    /// Creates a jitter from a fraction in units of 1/65,536, which is capped at 65,535.
    package init(scaledFraction: UInt64) {
        self.scaledFraction = min(scaledFraction, UInt64(Self.whole - 1))
    }

    /// Shortens `ttl` by a pseudorandom fraction below ``scaledFraction``. The key's `hash` and the write's approximate time are the seed.
    package func shorten(_ ttl: Duration, hash: UInt64, clock: ClockReading) -> Duration {
        shorten(ttl, seed: hash ^ clock.rawValue)
    }

    /// Shortens `ttl` by a pseudorandom fraction below ``scaledFraction``. The same seed always gives the same fraction.
    package func shorten(_ ttl: Duration, seed: UInt64) -> Duration {
        guard scaledFraction > 0 else { return ttl }
        var random = SplitMix64(seed: seed)
        let randomFraction = random.next() >> (UInt64.bitWidth - Self.fractionBits)
        let chosenFraction = (scaledFraction * randomFraction) >> Self.fractionBits
        let reduction = ttl / Self.whole * Int(chosenFraction)

        // Subtract whole milliseconds. A request would round a fractional TTL up, so the entry would expire later on the replica.
        let (seconds, attoseconds) = reduction.components
        return ttl - .seconds(seconds) - .milliseconds(attoseconds / Duration.attosecondsPerMillisecond)
    }
}
