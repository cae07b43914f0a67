/// Tells an owner that has failed from one that is about to connect. The Redis port reads a replica only in the first case, because a
/// replica ignores key locks and can lack the latest write.
extension Cluster {
    /// Returns the time from which a member counts as failed if there is no connection to it.
    package func connectionDeadline(for member: PeerID) -> MonotonicTime {
        // An observer's request has already waited for its dial.
        guard !isObserver, !health.isCutOff else { return .distantPast }
        let since = directory.disconnectedSince(member) ?? ClusterClock.monotonicNow
        // Gossip can announce a joiner before its handshake. The other half of a read's timeout is left for the replicas.
        let patience = directory.awaitsFirstConnection(to: member) ? callTimeout / 2 : CallerOperation.fallbackDelay
        return since + patience
    }

    /// Waits for a connection to an owner, or for another placement than `routing`. Returns `false` if the owner counts as failed.
    func waitForExpectedConnection(to owner: PeerID, _ routing: Routing, until deadline: MonotonicTime) async -> Bool {
        let timeLeft = min(connectionDeadline(for: owner), deadline) - ClusterClock.monotonicNow
        guard timeLeft > .zero else { return false }
        return await waitForConnection(to: owner, orChangeOf: routing.digest, within: timeLeft.duration)
    }
}
