internal import PeerCacheCore

/// Lets takeovers and requests go before the work of replicas, for a short time after a planned change (`protocol.md, "Replicas"`).
///
/// Requests wait for a takeover, but not for a replica. If all replicas copied their slots at once, they would take the most CPU time just
/// when the takeovers and the near caches need it.
extension ReplicaMachine {
    /// While replicas yield, the pause after a request is this many times its response time. Busy peers therefore pause for longer.
    private static let pausePerResponseTime = 6
    /// A response within this time shows that neither peer is busy, so no pause follows.
    private static let quickResponseMax = Duration.milliseconds(2)

    /// Starts to yield if slots have moved, unless copies may be missing. Call this before the slots get their new roles.
    mutating func updateYielding(after old: Placement, hasLostMember: Bool) {
        if hasLostMember {
            stopYielding()
        } else if !old.isEmpty, old.members != placement.members, unsettledCount == 0 {
            yieldsUntil = now + configuration.replicaYieldTime
        }
    }

    /// Ends all pauses, because a slot may have fewer copies than it should.
    mutating func stopYielding() {
        guard now < yieldsUntil else { return }
        yieldsUntil = .zero
        sources.updateAll { _, source in source.pausedUntil = .zero }
        polls.updateAll { _, poll in poll.dueAt = .zero }
    }

    /// A former owner's entries of single-copy caches become outdated, and it releases them only after a poll.
    var pollsMayYield: Bool { copies.first != 1 }

    /// The earliest time for any poll.
    var pollStart: Instant { pollsMayYield ? replicaWorkStart : .zero }

    /// Returns the earliest time for a replica's next request, given that the response to its last one has just arrived.
    func endOfPause(afterRequestAt sentAt: Instant) -> Instant {
        let responseTime = now - sentAt
        guard responseTime > Self.quickResponseMax else { return now }
        return min(now + responseTime * Self.pausePerResponseTime, yieldsUntil)
    }

    /// The earliest time for the work of a replica. It is in the past unless this peer is taking over slots.
    var replicaWorkStart: Instant {
        let isTakingOver = takeover?.slots.isEmpty == false || sources.values.contains { !$0.owned.isEmpty }
        return isTakingOver ? yieldsUntil : .zero
    }
}
