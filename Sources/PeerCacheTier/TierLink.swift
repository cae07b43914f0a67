internal import PeerCacheCore

/// A pure state machine that tracks whether the backing store is up, and when to reconnect.
struct TierLink: Sendable {
    private enum Phase: Sendable {
        case down(retryAt: MonotonicTime)
        case connecting(since: MonotonicTime)
        case up(since: MonotonicTime)
    }

    private var phase = Phase.down(retryAt: .distantPast)
    /// The number of consecutive failures.
    private var failures = 0
    /// The last outage that this peer has seen. `ended` is `nil` while the outage continues.
    private var lastOutage: (began: MonotonicTime, ended: MonotonicTime?)?
    /// Whether the peer is still waiting for its first attempt to connect.
    private(set) var isStarting = true

    static let minBackoff = TimeSpan.milliseconds(100)
    static let maxBackoff = TimeSpan.seconds(2)
    /// The backoff is reset once the store has been up for this long.
    private static let backoffResetDelay = TimeSpan.seconds(5)
    /// The backoff stops doubling after this many failures, so that the shift cannot overflow.
    private static let doublingsMax = 10
    /// How long an outage still counts after it has ended.
    private static let outageMemory = TimeSpan.seconds(60)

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
    mutating func beginConnecting(at now: MonotonicTime) -> Bool {
        guard case .down(let retryAt) = phase, now >= retryAt else { return false }
        phase = .connecting(since: now)
        return true
    }

    var connectingSince: MonotonicTime? {
        if case .connecting(let since) = phase {
            since
        } else {
            nil
        }
    }

    mutating func connected(at now: MonotonicTime) {
        phase = .up(since: now)
        isStarting = false
        lastOutage?.ended = now
    }

    /// Records a failed operation or connection attempt, and schedules a reconnect with exponential backoff.
    /// - Parameter jitter: A random number in `0..<1`, so that the peers do not all reconnect at the same moment.
    mutating func failed(at now: MonotonicTime, jitter: Double) {
        if case .up(let since) = phase {
            lastOutage = (began: outage(at: now) ?? now, ended: nil)
            if now - since >= Self.backoffResetDelay {
                failures = 0
            }
        }

        let doublings = min(failures, Self.doublingsMax)
        let backoff = min(Self.maxBackoff, Self.minBackoff * (1 << doublings))
        let fixedDelay = backoff / 2
        let randomDelay = TimeSpan.nanoseconds(Int64(Double(fixedDelay.nanoseconds) * jitter))
        failures += 1
        isStarting = false
        phase = .down(retryAt: now + fixedDelay + randomDelay)
    }

    /// Returns when the last outage began, or `nil` if there was none recently. An outage still counts for a minute after it ends, because
    /// other peers may not have sent all of their queued changes yet.
    func outage(at now: MonotonicTime) -> MonotonicTime? {
        guard let lastOutage else { return nil }
        if let ended = lastOutage.ended, now - ended >= Self.outageMemory {
            return nil
        }
        return lastOutage.began
    }
}
