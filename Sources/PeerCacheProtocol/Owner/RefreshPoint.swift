package import PeerCacheCore

/// The point in a value's lifetime after which a read also triggers a background refresh.
package struct RefreshPoint: Hashable, Sendable {
    /// The fraction of the time to live, in units of 1/65,536.
    private let fraction: UInt64
    private static let whole: UInt64 = 1 << 16

    package init(_ fraction: Double) {
        self.fraction = UInt64(max(0, min(fraction, 1)) * Double(Self.whole))
    }

    /// Whether a value is due for a refresh. Each refresh is delayed by up to `(1 - fraction) * ttl / 2`, so that values that were loaded
    /// together are not refreshed together. The delay is derived from the key and the stamp.
    /// - Parameter leftMilliseconds: The remaining time to live, or `nil` if the value does not expire.
    package func isReached(hash: UInt64, stamp: Stamp, leftMilliseconds: UInt64?, nowMilliseconds: UInt64) -> Bool {
        guard let left = leftMilliseconds, left > 0 else { return false }
        let age = nowMilliseconds > stamp.milliseconds ? nowMilliseconds - stamp.milliseconds : 0
        let lifetime = Double(age) + Double(left)
        var random = SplitMix64(seed: hash ^ stamp.clock)
        let jitter = (Self.whole - min(fraction, Self.whole)) / 2 * (random.next() >> 48) / Self.whole
        return Double(age) * Double(Self.whole) >= lifetime * Double(fraction + jitter)
    }
}
