internal import PeerCacheCore

/// A pure state machine that tracks whether the backing store is up, and when to reconnect.
struct TierLink: Sendable {
    private enum Phase: Sendable {
        case down(retryAt: MonotonicTime)
        case connecting(since: MonotonicTime)
        case up(since: MonotonicTime)
    }

    private struct Outage: Sendable {
        let began: MonotonicTime
        /// Nil while the outage continues.
        var ended: MonotonicTime?
    }

    private var phase = Phase.down(retryAt: .distantPast)
    /// The number of consecutive failures.
    private var failureCount = 0
    /// The last outage that this peer has seen.
    private var lastOutage: Outage?
    /// Whether the peer is still waiting for its first attempt to connect.
    private(set) var isStarting = true
    /// The last time at which a response was overdue, if the link still counts as slow.
    private var lastOverdue: MonotonicTime?
    /// The time at which a switch to another server counts as an outage, if one is in progress.
    private var switchDeadline: MonotonicTime?

    static let backoffMin = TimeSpan.milliseconds(100)
    static let backoffMax = TimeSpan.seconds(2)
    /// The backoff is reset once the store has been up for this long.
    private static let backoffResetDelay = TimeSpan.seconds(5)
    /// Caps the exponent, so that the backoff cannot overflow. `backoffMax` is reached well before that.
    private static let doublingsMax = 10
    /// How long the link stays slow after an overdue response. Callers would otherwise wait for each response of a store that is always slow.
    private static let slowPeriod = TimeSpan.seconds(1)
    /// How long an outage still counts after it has ended.
    private static let outageMemory = TimeSpan.seconds(60)

    var isUp: Bool {
        if case .up = phase {
            true
        } else {
            false
        }
    }

    /// Whether the peer is running without the store because of an outage. This is false during the first attempt to connect, and
    /// during a switch.
    var isUnavailable: Bool { !isUp && !isStarting && !isSwitching }

    /// Whether the peer is reconnecting because the server has changed, as in a failover. Callers wait as they do for a slow link.
    var isSwitching: Bool { switchDeadline != nil }

    /// Whether only the caches that require the tier wait for it.
    var isDelayed: Bool { isSlow || isSwitching }

    /// Whether the store is connected, but has recently responded late. Only the caches that require the tier wait for it then.
    var isSlow: Bool { lastOverdue != nil }

    /// Updates ``isSlow``. A slow link counts as an outage, because writes return without having reached the store.
    mutating func recordResponses(areOverdue: Bool, at now: MonotonicTime) {
        if areOverdue {
            lastOverdue = now
            lastOutage = Outage(began: outageStart(at: now) ?? now)
        } else if let lastOverdue, now - lastOverdue >= Self.slowPeriod {
            self.lastOverdue = nil
            lastOutage?.ended = now
        }
    }

    /// Lets the failure that is reported next begin a switch. If the link has also failed recently, the failure begins an outage instead,
    /// so that a server that keeps changing is reported and gets a backoff.
    mutating func beginSwitch(at now: MonotonicTime, limit: TimeSpan) {
        guard case .up(let since) = phase else { return }
        guard failureCount == 0 || now - since >= Self.backoffResetDelay else { return }
        switchDeadline = now + limit
    }

    /// Turns a switch into an outage if its time is up.
    mutating func expireSwitch(at now: MonotonicTime) {
        if let switchDeadline, now >= switchDeadline {
            self.switchDeadline = nil
        }
    }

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
        switchDeadline = nil
        lastOutage?.ended = now
    }

    /// Records a failed operation or connection attempt, and schedules a reconnect with exponential backoff.
    /// - Parameter jitter: A random number in `0..<1`, so that the peers do not all reconnect at the same moment.
    mutating func failed(at now: MonotonicTime, jitter: Double) {
        if case .up(let since) = phase {
            // A failure soon after an outage continues that outage.
            lastOutage = Outage(began: outageStart(at: now) ?? now)
            if now - since >= Self.backoffResetDelay {
                failureCount = 0
            }
        }

        let doublings = isSwitching ? 0 : min(failureCount, Self.doublingsMax)
        let backoff = min(Self.backoffMax, Self.backoffMin * (1 << doublings))
        let fixedDelay = backoff / 2
        let randomDelay = TimeSpan.nanoseconds(Int64(Double(fixedDelay.nanoseconds) * jitter))
        failureCount += 1
        lastOverdue = nil
        isStarting = false
        phase = .down(retryAt: now + fixedDelay + randomDelay)
    }

    /// Returns when the last outage began, or `nil` if there was none recently. An outage still counts for a minute after it ends, because
    /// other peers may not have sent all of their queued changes yet.
    func outageStart(at now: MonotonicTime) -> MonotonicTime? {
        guard let lastOutage else { return nil }
        if let ended = lastOutage.ended, now - ended >= Self.outageMemory {
            return nil
        }
        return lastOutage.began
    }
}
