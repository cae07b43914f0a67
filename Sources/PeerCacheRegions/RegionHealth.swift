internal import PeerCacheEngine

/// Tracks whether another region is reachable, from the outcomes of a ``RegionLink``'s requests. All times are in milliseconds.
struct RegionHealth {
    private static let retryDelay: Int64 = 250
    /// A failed request marks the region as down if the region has not responded for this long.
    private static let outageThreshold: Int64 = 3_000
    /// A region that has never responded is reported after its requests have failed for this long.
    private static let warningDelay: Int64 = 10_000

    /// Whether the region is down, meaning that it has not responded recently.
    private(set) var isDown = true
    /// The time before which no batch is sent while the region is down.
    private(set) var nextTryAt: Int64 = 0
    /// The time of the last response since 1970, or 0 if there has been none.
    private(set) var respondedAt: Int64 = 0
    /// When the first request failed, and whether a warning has been logged. These are used only while the region has never responded.
    private var failingSince: Int64 = 0
    private var isReported = false
    /// The duration and end time of the most recent outage. Only outages of several seconds count.
    private var lastOutage: (length: Int64, ended: Int64) = (0, 0)

    /// Records the outcome of a request. One failure does not mark the region as down, because the cause may be a single dead owner.
    /// - Returns: Whether the region's reachability has changed and should be logged.
    mutating func recordOutcome(didRespond: Bool, at now: Int64) -> Bool {
        let wasDown = isDown
        let silence = now - respondedAt
        if didRespond {
            if respondedAt > 0, silence > Self.outageThreshold {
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
        if respondedAt == 0 {
            return recordFailureBeforeFirstResponse(at: now)
        }
        return isDown != wasDown
    }

    /// Returns true once, when the requests have failed for long enough to log a warning.
    private mutating func recordFailureBeforeFirstResponse(at now: Int64) -> Bool {
        if failingSince == 0 {
            failingSince = now
        }
        guard !isReported, now - failingSince >= Self.warningDelay else { return false }
        isReported = true
        return true
    }

    /// Returns how far the other region's databases may lag. After an outage, they may need as long to catch up as the outage lasted.
    func backlog(at now: Int64) -> Int64 {
        let length = min(lastOutage.length, DirtyBuckets.maxRepeatDelay)
        return now < lastOutage.ended + length ? length : 0
    }
}
