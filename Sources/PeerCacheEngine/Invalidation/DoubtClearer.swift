/// Clears the reloadable caches at short intervals while this peer is in doubt (`membership.md, "Peers in doubt"`).
package final class DoubtClearer: Sendable {
    /// This leaves a second for late ticks, because the documented age limit is five seconds.
    package static let interval = TimeSpan.seconds(4)

    private let cluster: Cluster
    private let caches: CacheRegistry
    private let lease: LeaseKeeper
    /// When the caches were last known to be empty.
    private let emptyAt = Lock(ClusterClock.monotonicNow)

    init(cluster: Cluster, caches: CacheRegistry, lease: LeaseKeeper) {
        self.cluster = cluster
        self.caches = caches
        self.lease = lease
    }

    func tick() {
        let now = ClusterClock.monotonicNow
        guard cluster.lifecycle.hasJoined else {
            emptyAt.withLock { $0 = now }
            return
        }
        let dueAt = emptyAt.withLock { $0 + Self.interval }
        // A minority that has not resumed loads every value locally.
        guard now >= dueAt, cluster.isInDoubt, !lease.isOutOfContact else { return }
        emptyAt.withLock { $0 = now }

        let affected = caches.all.filter { $0.sourceLoader.isClearedInDoubt && hasBeenUsed($0) }
        clear(affected)
        // A load that began during the first pass may have read an input from a cache that was not cleared yet.
        clear(affected)
    }

    /// A clear spreads to the cluster that this peer joins later, so an instance that has had no traffic must not clear anything.
    private func hasBeenUsed(_ cache: UntypedCache) -> Bool {
        cache.statistics.counters.value(.loads) > 0 || cache.entries.store.usage(of: cache.index).entries > 0
    }

    private func clear(_ affected: [UntypedCache]) {
        let stamp = cluster.makeStamp(above: .zero)
        for cache in affected {
            cache.bulkRemover.clearLocally(upTo: stamp)
        }
    }
}
