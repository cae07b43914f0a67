package import PeerCacheCore

/// Lets a test control a peer's clock.
package struct TestClock: Sendable {
    /// Returns the time by which the test has advanced the clock. The value must not decrease.
    package var advancedTime: @Sendable () -> TimeSpan
    /// Whether the clock moves only when the test advances it. This suits only a single peer, because peers compare their start times.
    package var isFrozen: Bool

    package init(isFrozen: Bool, advancedTime: @escaping @Sendable () -> TimeSpan) {
        self.advancedTime = advancedTime
        self.isFrozen = isFrozen
    }
}
