internal import PeerCacheCore

/// Adjusts timeouts when this peer is unhealthy or was paused, so that it does not blame other members for its own delays.
extension GossipMachine {
    private static let healthScoreMax = 7
    /// After a longer pause, this peer may have missed updates, so it starts a full sync.
    private static let shortPauseMax = Duration.seconds(2)
    /// The time that this peer takes to catch up after a pause, before it judges other members again.
    private static let pauseRecoveryTime = Duration.seconds(1)

    /// Lengthens a timeout when this peer is unhealthy, so that an overloaded peer does not suspect healthy members.
    func scaled(_ duration: Duration) -> Duration {
        duration * (1 + healthScore)
    }

    mutating func changeHealth(by change: Int) {
        healthScore = max(0, min(Self.healthScoreMax, healthScore + change))
    }

    /// Extends all timeouts after this process was paused or overloaded. Otherwise, this peer would blame other members for its own delay.
    mutating func handleLocalPause(for lateness: Duration) {
        trace(.stoodStill(lateness))
        changeHealth(by: 1)
        timers.delayAll(by: TimeSpan(lateness))
        delayProbe(by: lateness)
        delayLinks(by: lateness)
        delayCrashVotes(by: lateness)
        votingResumesAt = now + Self.pauseRecoveryTime

        guard lateness > Self.shortPauseMax else { return }
        suspicionsResumeAt = now + Self.pauseRecoveryTime
        sendDigestToRandomMember()
    }

    private mutating func delayProbe(by lateness: Duration) {
        probeAt = probeAt.map { $0 + lateness }
        probeStepAt = probeStepAt.map { $0 + lateness }
        if var current = probe {
            current.startedAt = current.startedAt + lateness
            current.endsAt = current.endsAt + lateness
            probe = current
        }
    }

    /// Moves the links' timestamps forward, so that the pause does not count as silence of the other members.
    private mutating func delayLinks(by lateness: Duration) {
        let now = now
        func delayed(_ time: Instant) -> Instant {
            min(now, time + lateness)
        }
        links.updateAll { _, link in
            link.lastReceivedAt = delayed(link.lastReceivedAt)
            for index in link.open.indices {
                let connection = link.open[index]
                link.open[index].lastReceivedAt = delayed(connection.lastReceivedAt)
                link.open[index].unansweredPingAt = connection.unansweredPingAt.map(delayed)
            }
            if let startedAt = link.suspicion?.startedAt {
                link.suspicion?.startedAt = startedAt + lateness
            }
        }
    }
}
