package import PeerCacheCore

/// What a read does at the key's owner when only an expired value is held there. This is a pure value.
package enum ExpiredRead: Hashable, Sendable {
    /// The expired value is the answer.
    case answer
    /// Wait for the load, and take the expired value if it fails or takes longer than this; nil: however long it takes.
    case wait(Duration?)

    /// - Parameters:
    ///   - progress: of the key's load. If none runs, one begins now.
    ///   - softTimeout: how long a read waits for a loader. It counts from the load's start: who comes late need not find out again that it is slow.
    package init(_ progress: LoadCoalescer.Progress, softTimeout: Duration?) {
        let time: Duration
        switch progress {
        case .paused:
            self = .answer
            return
        case .none: time = .zero
        case .running(let running): time = running
        }
        self = softTimeout.map { $0 > time ? .wait($0 - time) : .answer } ?? .wait(nil)
    }
}

/// From when on a read of a fresh value also has it loaded again.
package struct RefreshPoint: Hashable, Sendable {
    /// Of the time to live, in 65,536ths.
    private let share: UInt64
    private static let whole: UInt64 = 1 << 16

    /// - Parameter share: 0..<1 of the time to live; what is outside counts as the nearest of these.
    package init(_ share: Double) { self.share = UInt64(max(0, min(share, 1)) * Double(Self.whole)) }

    /// Key and stamp decide between the share and halfway from there to the end, so that what was loaded together is not loaded together again.
    /// - Parameter leftMilliseconds: of the time to live; nil: it does not end.
    package func isReached(hash: UInt64, stamp: Stamp, leftMilliseconds: UInt64?, nowMilliseconds: UInt64) -> Bool {
        guard let left = leftMilliseconds, left > 0 else { return false }
        let age = nowMilliseconds > stamp.milliseconds ? nowMilliseconds - stamp.milliseconds : 0
        let life = Double(age) + Double(left)
        var random = SplitMix64(seed: hash ^ stamp.clock)
        let later = (Self.whole - min(share, Self.whole)) / 2 * (random.next() >> 48) / Self.whole
        return Double(age) * Double(Self.whole) >= life * Double(share + later)
    }
}
