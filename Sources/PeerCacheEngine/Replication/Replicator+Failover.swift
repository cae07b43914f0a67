/// Keeps a failed owner's replica readable while it takes the slot over (`protocol.md, "Takeover"`).
///
/// Otherwise a slow takeover would send readers to the database for values that the replica was serving a moment earlier.
extension Replicator {
    /// Call this before the ``ReplicaMachine`` receives a new placement.
    func recordFailedOwners(of old: Placement, in routing: Routing) {
        let survivors = Set(routing.reachableMembers + [routing.me])
        let failed = old.members.filter { !survivors.contains($0.id) }
        let disconnections = failed.map { cluster.directory.disconnectedSince($0.id) ?? ClusterClock.monotonicNow }
        guard let earliest = disconnections.min() else { return }
        failoverReadsEnd.withLock { $0 = earliest + Cluster.disconnectedReadWindow }
    }

    /// Whether an owner has failed so recently that its replicas may still serve this cache.
    func allowsFailoverReads(of cache: CacheDescriptor) -> Bool {
        // With a higher `ackedBy`, readers expect every acknowledged write, which only the finished takeover guarantees.
        guard cache.copies > 1, cache.ackedBy == 1 else { return false }
        return ClusterClock.monotonicNow < failoverReadsEnd.withLock { $0 }
    }

    /// Whether this peer may return the key's fresh value to a reader that accepts a replica's, although the takeover has not finished.
    func servesHitsAsPromotedReplica(_ hash: UInt64, of cache: CacheDescriptor) -> Bool {
        access(to: hash).isPromotedReplica && allowsFailoverReads(of: cache)
    }
}
