/// Whether the tier's store can be asked, and when to connect to it again. A pure value; times are monotonic nanoseconds.
struct TierLink: Sendable {
    private enum Phase: Sendable {
        case down(retryAt: Int64)
        case connecting(since: Int64)
        case up(since: Int64)
    }
    private var phase = Phase.down(retryAt: .min)
    /// One after another.
    private var failures = 0
    /// The last outage that this peer has seen; without an end it lasts.
    private var lastOutage: (began: Int64, ended: Int64?)?
    /// Whether the peer is still waiting for its first attempt to connect.
    private(set) var isStarting = true

    static let pauseMin: Int64 = 100_000_000, pauseMax: Int64 = 2_000_000_000
    /// A store that works for so long has recovered.
    private static let recovery: Int64 = 5_000_000_000

    var isUp: Bool { if case .up = phase { true } else { false } }

    /// Whether the peer operates without the store. A link that is still starting is not in an outage.
    var isUnavailable: Bool { !isUp && !isStarting }

    mutating func endStartup() { isStarting = false }

    /// Whether to connect now. True once for each attempt.
    mutating func connects(at now: Int64) -> Bool {
        guard case .down(let retryAt) = phase, now >= retryAt else { return false }
        phase = .connecting(since: now)
        return true
    }

    /// When the attempt began that is under way.
    var connectingSince: Int64? { if case .connecting(let since) = phase { since } else { nil } }

    mutating func connected(at now: Int64) {
        phase = .up(since: now)
        isStarting = false
        lastOutage?.ended = now
    }

    /// An operation, or an attempt to connect, has failed. The next attempt comes after a pause, each time twice as long.
    /// - Parameter jitter: 0..<1, so that not all peers come back at the same moment.
    mutating func failed(at now: Int64, jitter: Double) {
        if case .up(let since) = phase {
            lastOutage = (outage(at: now) ?? now, nil)
            if now - since >= Self.recovery { failures = 0 }
        }
        let pause = min(Self.pauseMax, Self.pauseMin << Int64(min(failures, 10)))
        failures += 1
        isStarting = false
        phase = .down(retryAt: now + pause / 2 + Int64(Double(pause / 2) * jitter))
    }

    /// When the last outage began, if it lasts or has ended within a minute: others may still have something to tell the store since then.
    func outage(at now: Int64) -> Int64? {
        guard let outage = lastOutage, outage.ended.map({ now - $0 < 60_000_000_000 }) ?? true else { return nil }
        return outage.began
    }
}
