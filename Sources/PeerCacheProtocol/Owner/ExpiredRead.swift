package import PeerCacheCore

/// Decides how the owner answers a read if the key's value has expired.
package enum ExpiredRead: Hashable, Sendable {
    /// Respond with the expired value.
    case serveStale
    /// Wait for the load, and respond with the expired value if the load fails or exceeds this timeout. `nil` means no timeout.
    case wait(Duration?)

    /// - Parameters:
    ///   - progress: The state of the key's load. If no load is running, one is about to start.
    ///   - softTimeout: How long reads wait for the loader, counted from the load's start. A read that arrives after that does not wait.
    package init(_ progress: LoadCoalescer.Progress, softTimeout: Duration?) {
        let elapsed: Duration =
            if case .running(let duration) = progress {
                duration
            } else {
                .zero
            }
        if progress == .paused {
            self = .serveStale
        } else {
            self = softTimeout.map { $0 > elapsed ? .wait($0 - elapsed) : .serveStale } ?? .wait(nil)
        }
    }
}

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
