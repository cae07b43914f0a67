/// Drops the reloadable values at short intervals while this peer is in doubt (`membership.md, "Peers in doubt"`).
package final class DoubtClearer: Sendable {
    /// This leaves a second for late ticks, because the documented age limit is five seconds.
    package static let interval = TimeSpan.seconds(4)

    private let cluster: Cluster
    private let replicator: Replicator
    private let nextDropAt = Lock(MonotonicTime.distantPast)

    init(cluster: Cluster, replicator: Replicator) {
        self.cluster = cluster
        self.replicator = replicator
    }

    func tick() {
        let now = ClusterClock.monotonicNow
        let dueAt = nextDropAt.withLock { $0 }
        // A minority that has not resumed loads every value locally.
        guard now >= dueAt, cluster.isInDoubt, replicator.lease.isHeld else { return }
        nextDropAt.withLock { $0 = now + Self.interval }
        replicator.reloadableValues.evict()
    }
}
