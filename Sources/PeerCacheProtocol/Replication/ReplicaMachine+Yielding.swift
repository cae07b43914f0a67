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

    /// Starts to yield if slots have moved and all their holders are still there. After a crash, the missing copies are urgent.
    mutating func updateYielding(after old: Placement, present: Set<PeerID>) {
        guard old.members != placement.members else { return }
        let isPlanned = !old.isEmpty && old.members.allSatisfy { $0.id == me || present.contains($0.id) }
        yieldsUntil = isPlanned ? now + configuration.replicaYieldTime : .zero
    }

    /// Returns the earliest time for a replica's next request, given that the response to its last one has just arrived.
    func endOfPause(afterRequestAt sentAt: Instant) -> Instant {
        let responseTime = now - sentAt
        guard responseTime > Self.quickResponseMax else { return now }
        return min(now + responseTime * Self.pausePerResponseTime, yieldsUntil)
    }

    /// The earliest time for any request of a replica. It is in the past unless this peer is taking over slots.
    var replicaWorkStart: Instant {
        let isTakingOver = takeover?.slots.isEmpty == false || sources.values.contains { !$0.owned.isEmpty }
        return isTakingOver ? yieldsUntil : .zero
    }
}
