internal import PeerCacheEngine

/// Tracks whether another region is reachable, from the outcomes of a ``RegionLink``'s requests.
struct RegionHealth {
    private static let retryDelay = TimeSpan.milliseconds(250)
    /// A failed request marks the region as down if the region has not responded for this long.
    private static let outageThreshold = TimeSpan.seconds(3)
    /// A region that has never responded is reported after its requests have failed for this long.
    private static let warningDelay = TimeSpan.seconds(10)

    /// Whether the region is down, meaning that it has not responded recently.
    private(set) var isDown = true
    /// The time before which no batch is sent while the region is down.
    private(set) var nextTryAt = WallTime.distantPast
    /// The time of the last response, or `nil` if there has been none.
    private(set) var respondedAt: WallTime?
    /// When the first request failed. This is used only while the region has never responded.
    private var failingSince: WallTime?
    /// Whether a warning has been logged that the region has never responded.
    private var isReported = false
    /// The duration and end time of the most recent outage. Only outages of several seconds count.
    private var lastOutage: (length: TimeSpan, ended: WallTime) = (.zero, .distantPast)

    /// Returns the time since the last response. It is very long if there has been none.
    func silence(at now: WallTime) -> TimeSpan {
        now - (respondedAt ?? .distantPast)
    }

    /// Records the outcome of a request. One failure does not mark the region as down, because the cause may be a single dead owner.
    /// - Returns: Whether the region's reachability has changed and should be logged.
    mutating func recordOutcome(didRespond: Bool, at now: WallTime) -> Bool {
        let wasDown = isDown
        let silence = silence(at: now)
        if didRespond {
            if respondedAt != nil, silence > Self.outageThreshold {
                lastOutage = (length: silence, ended: now)
            }
            isDown = false
            respondedAt = now
            return wasDown
        }

        if silence >= Self.outageThreshold {
            isDown = true
            nextTryAt = now + Self.retryDelay
        }
        if respondedAt == nil {
            return recordFailureBeforeFirstResponse(at: now)
        }
        return isDown != wasDown
    }

    /// Returns true once, when the requests have failed for long enough to log a warning.
    private mutating func recordFailureBeforeFirstResponse(at now: WallTime) -> Bool {
        let since = failingSince ?? now
        failingSince = since
        guard !isReported, now - since >= Self.warningDelay else { return false }
        isReported = true
        return true
    }

    /// Returns how far the other region's databases may lag. After an outage, they may need as long to catch up as the outage lasted.
    func backlog(at now: WallTime) -> TimeSpan {
        let length = min(lastOutage.length, DirtyBuckets.repeatDelayMax)
        return now < lastOutage.ended + length ? length : .zero
    }
}
