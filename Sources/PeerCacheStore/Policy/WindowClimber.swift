/// Finds the window's share by hill climbing: as long as the hit ratio rises it goes on, else it turns round; each step is smaller
/// than the last, until the ratio jumps (Einziger et al., "Adaptive Software Cache Management", Middleware 2018).
struct WindowClimber {
    static let shareMin = 0.01
    static let shareMax = 0.8
    private static let stepMax = 0.0625
    private static let stepDecay = 0.98
    /// Of a step that turns round.
    private static let turnDecay = 0.7
    /// A change of the hit ratio that shows other traffic.
    private static let jump = 0.05
    private static let requestsPerEntry = 10
    /// A period has requests for as many entries at least: the ratio of fewer is chance, and each jump of it starts the search again.
    private static let entriesMin = 400

    /// The window's share of the cost.
    private(set) var share = 0.08
    private var step = Self.stepMax
    private var hits = 0
    private var misses = 0
    private var lastRatio: Double?

    @inline(__always)
    mutating func hit(entries: Int) {
        hits &+= 1
        climbIfDue(entries)
    }

    @inline(__always)
    mutating func missed(entries: Int) {
        misses &+= 1
        climbIfDue(entries)
    }

    @inline(__always)
    private mutating func climbIfDue(_ entries: Int) {
        if hits &+ misses >= max(Self.entriesMin, entries) &* Self.requestsPerEntry { climb() }
    }

    /// Ends a period: sets the new share.
    private mutating func climb() {
        let ratio = Double(hits) / Double(hits &+ misses)
        let change = ratio - (lastRatio ?? ratio)
        if lastRatio != nil, change <= 0 { step *= -Self.turnDecay }
        share = min(Self.shareMax, max(Self.shareMin, share + step))
        step = abs(change) >= Self.jump ? (step < 0 ? -Self.stepMax : Self.stepMax) : step * Self.stepDecay
        (lastRatio, hits, misses) = (ratio, 0, 0)
    }
}
