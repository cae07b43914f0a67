/// Keeps a failed owner's replica readable while it takes the slot over (`protocol.md, "Takeover"`).
///
/// Otherwise a slow takeover would send readers to the database for values that the replica was serving a moment earlier.
extension Replicator {
    struct FailoverReads {
        /// If more writes are refused, the promoted replica stops serving.
        static let refusedWritesMax = 16_384

        /// The time until which the replicas of the owner that failed last may serve reads.
        var end = MonotonicTime.distantPast
        /// The hashes of the keys whose writes or invalidations are waiting for the takeover. Their stored values are outdated.
        var refusedWrites: Set<UInt64> = []
    }

    /// Call this before the ``ReplicaMachine`` receives a new placement.
    func recordFailedOwners(of old: Placement, in routing: Routing) {
        let survivors = Set(routing.reachableMembers + [routing.me])
        let failed = old.members.filter { !survivors.contains($0.id) }
        let disconnections = failed.map { cluster.directory.disconnectedSince($0.id) ?? ClusterClock.monotonicNow }
        guard let earliest = disconnections.min() else { return }
        failoverReads.withLock { reads in
            if reads.end <= ClusterClock.monotonicNow {
                reads.refusedWrites = []
            }
            reads.end = earliest + PeerHealth.disconnectedReadWindow
        }
    }

    /// Keeps a promoted replica from serving a key that a caller has tried to change.
    func recordRefusedWrite(of hash: UInt64) {
        failoverReads.withLock { reads in
            guard ClusterClock.monotonicNow < reads.end else { return }
            reads.refusedWrites.insert(hash)
            if reads.refusedWrites.count > FailoverReads.refusedWritesMax {
                reads = FailoverReads()
            }
        }
    }

    /// Whether an owner has failed so recently that its replicas may still serve this cache.
    func allowsFailoverReads(of cache: CacheDescriptor) -> Bool {
        // With a higher `ackedBy`, readers expect every acknowledged write, which only the finished takeover guarantees.
        guard cache.copies > 1, cache.ackedBy == 1 else { return false }
        return ClusterClock.monotonicNow < failoverReads.withLock { $0.end }
    }

    /// Whether this peer may return the key's fresh value to a reader that accepts a replica's, although the takeover has not finished.
    func servesHitsAsPromotedReplica(_ hash: UInt64, of cache: CacheDescriptor) -> Bool {
        guard access(to: hash).isPromotedReplica else { return false }
        let isOutdated = failoverReads.withLock { $0.refusedWrites.contains(hash) }
        return !isOutdated && allowsFailoverReads(of: cache)
    }
}
