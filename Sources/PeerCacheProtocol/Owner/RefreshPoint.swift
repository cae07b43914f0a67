package import PeerCacheCore

/// The point in a value's lifetime after which a read also triggers a background refresh.
package struct RefreshPoint: Hashable, Sendable {
    /// The fraction of the time to live, in units of 1/65,536.
    private let fraction: UInt64
    private static let fractionBits: UInt64 = 16
    private static let whole: UInt64 = 1 << fractionBits

    package init(_ fraction: Double) {
        let clamped = max(0, min(fraction, 1))
        self.fraction = UInt64(clamped * Double(Self.whole))
    }

    /// Whether a value is due for a refresh. Each refresh is delayed by up to `(1 - fraction) * ttl / 2`, so that values that were loaded
    /// together are not refreshed together. The delay is derived from the key and the stamp.
    /// - Parameter timeLeft: The remaining time to live, or `nil` if the value does not expire.
    package func isReached(hash: UInt64, stamp: Stamp, timeLeft: TimeToLive?, now: WallTime) -> Bool {
        guard let timeLeft, timeLeft > .zero else { return false }
        let age = max(.zero, now - stamp.time)
        let ageMilliseconds = Double(age.milliseconds)
        let lifetimeMilliseconds = ageMilliseconds + Double(timeLeft.milliseconds)
        let dueFraction = fraction + jitter(seed: hash ^ stamp.clock.rawValue)
        return ageMilliseconds * Double(Self.whole) >= lifetimeMilliseconds * Double(dueFraction)
    }

    /// Returns up to half of the fraction that remains after the refresh point.
    private func jitter(seed: UInt64) -> UInt64 {
        var random = SplitMix64(seed: seed)
        let randomFraction = random.next() >> (64 - Self.fractionBits)
        let jitterMax = (Self.whole - min(fraction, Self.whole)) / 2
        return jitterMax * randomFraction / Self.whole
    }
}
