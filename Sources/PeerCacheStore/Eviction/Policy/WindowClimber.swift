/// Tunes the window size of `TinyLFU` by hill climbing (Einziger et al., "Adaptive Software Cache Management", Middleware 2018). If the
/// last step improved the hit ratio, the next step goes in the same direction. Otherwise, it goes in the opposite direction. Each step is
/// smaller than the previous one, but an abrupt change in the hit ratio resets the step size.
struct WindowClimber {
    static let windowFractionMin = 0.01
    static let windowFractionMax = 0.8
    private static let stepMax = 0.0625
    private static let stepDecay = 0.98
    /// An additional factor by which the step size shrinks when the search reverses its direction.
    private static let reversalDecay = 0.7
    /// If the hit ratio changes by at least this much, the workload has probably changed, and the step size is reset.
    private static let restartThreshold = 0.05
    private static let requestsPerEntry = 10
    /// The hit ratio is measured over `requestsPerEntry * max(entries, entriesMin)` requests. Without this minimum, a small cache would
    /// have noisy measurements, and the noise would keep restarting the search.
    private static let entriesMin = 400

    private(set) var windowFraction = 0.08
    private var step = Self.stepMax
    private var hits = 0
    private var misses = 0
    private var lastRatio: Double?

    mutating func hit(entries: Int) {
        hits &+= 1
        climbIfDue(entries)
    }

    mutating func missed(entries: Int) {
        misses &+= 1
        climbIfDue(entries)
    }

    private mutating func climbIfDue(_ entries: Int) {
        if hits &+ misses >= max(Self.entriesMin, entries) &* Self.requestsPerEntry {
            climb()
        }
    }

    private mutating func climb() {
        let ratio = Double(hits) / Double(hits &+ misses)
        let change = ratio - (lastRatio ?? ratio)
        if lastRatio != nil, change <= 0 {
            step *= -Self.reversalDecay
        }
        windowFraction = min(Self.windowFractionMax, max(Self.windowFractionMin, windowFraction + step))

        if abs(change) >= Self.restartThreshold {
            step = step < 0 ? -Self.stepMax : Self.stepMax
        } else {
            step *= Self.stepDecay
        }
        lastRatio = ratio
        hits = 0
        misses = 0
    }
}
