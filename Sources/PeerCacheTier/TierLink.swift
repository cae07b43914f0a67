/// A pure state machine that tracks whether the backing store is up, and when to reconnect. All times are monotonic nanoseconds.
struct TierLink: Sendable {
    private enum Phase: Sendable {
        case down(retryAt: Int64)
        case connecting(since: Int64)
        case up(since: Int64)
    }

    private var phase = Phase.down(retryAt: .min)
    /// The number of consecutive failures.
    private var failures = 0
    /// The last outage that this peer has seen. `ended` is `nil` while the outage continues.
    private var lastOutage: (began: Int64, ended: Int64?)?
    /// Whether the peer is still waiting for its first attempt to connect.
    private(set) var isStarting = true

    static let minBackoff: Int64 = 100_000_000
    static let maxBackoff: Int64 = 2_000_000_000
    /// The backoff is reset once the store has been up for this long.
    private static let backoffResetDelay: Int64 = 5_000_000_000
    /// The backoff stops doubling after this many failures, so that the shift cannot overflow.
    private static let doublingsMax = 10
    /// How long an outage still counts after it has ended.
    private static let outageMemory: Int64 = 60_000_000_000

    var isUp: Bool {
        if case .up = phase {
            true
        } else {
            false
        }
    }

    /// Whether the peer is running without the store because of an outage. This is false during the first attempt to connect.
    var isUnavailable: Bool { !isUp && !isStarting }

    mutating func endStartup() {
        isStarting = false
    }

    /// Returns whether to start connecting now. It returns `true` only once per attempt.
    mutating func beginConnecting(at now: Int64) -> Bool {
        guard case .down(let retryAt) = phase, now >= retryAt else { return false }
        phase = .connecting(since: now)
        return true
    }

    var connectingSince: Int64? {
        if case .connecting(let since) = phase {
            since
        } else {
            nil
        }
    }

    mutating func connected(at now: Int64) {
        phase = .up(since: now)
        isStarting = false
        lastOutage?.ended = now
    }

    /// Records a failed operation or connection attempt, and schedules a reconnect with exponential backoff.
    /// - Parameter jitter: A random number in `0..<1`, so that the peers do not all reconnect at the same moment.
    mutating func failed(at now: Int64, jitter: Double) {
        if case .up(let since) = phase {
            lastOutage = (began: outage(at: now) ?? now, ended: nil)
            if now - since >= Self.backoffResetDelay {
                failures = 0
            }
        }

        let doublings = Int64(min(failures, Self.doublingsMax))
        let backoff = min(Self.maxBackoff, Self.minBackoff << doublings)
        let fixedDelay = backoff / 2
        let randomDelay = Int64(Double(backoff / 2) * jitter)
        failures += 1
        isStarting = false
        phase = .down(retryAt: now + fixedDelay + randomDelay)
    }

    /// Returns when the last outage began, or `nil` if there was none recently. An outage still counts for a minute after it ends, because
    /// other peers may not have sent all of their queued changes yet.
    func outage(at now: Int64) -> Int64? {
        guard let lastOutage else { return nil }
        if let ended = lastOutage.ended, now - ended >= Self.outageMemory {
            return nil
        }
        return lastOutage.began
    }
}
