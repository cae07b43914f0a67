internal import PeerCache
internal import PeerCacheEngine

/// Runs on an instance that does not hold a feed's lease, and reads the rows of those caches that the holder does not keep fresh.
///
/// During a deploy or a rollback, the holder can lack a cache or a rule of this instance. It can also read another database by mistake.
/// Several instances may then apply the same row, which is harmless because each deletes it only after a confirmed invalidation.
struct FeedStandby: Sendable {
    /// The pause between two reads of the holder's lease.
    private static let watchInterval = Duration.milliseconds(500)

    let peer: CachePeer
    let singleton: Singleton
    let source: FeedSource
    private var monitor: FeedMonitor { source.table.monitor }

    /// Runs until the task is cancelled.
    func run() async throws {
        guard !singleton.isRestrictedObserver else { return }
        defer { monitor.comparedDatabases(mismatch: nil) }
        var matchedAt = ClusterClock.monotonicNow
        var caches: Set<String> = []
        while true {
            caches = try await withThrowingTaskGroup(of: Void.self) { [caches] group in
                defer { group.cancelAll() }
                if !caches.isEmpty {
                    monitor.readsBesideHolder(caches: caches)
                    group.addTask { try await source.makeReader(on: peer, scope: .standby(caches: caches)).run() }
                }
                return try await waitForUncoveredCaches(otherThan: caches, matchedAt: &matchedAt)
            }
        }
    }

    /// - Parameter matchedAt: The last time at which the holder was not known to read another database.
    private func waitForUncoveredCaches(otherThan current: Set<String>, matchedAt: inout MonotonicTime) async throws -> Set<String> {
        // After a restart of the database, each instance learns the new identity at its own time.
        let options = source.table.options
        let mismatchDelay = TimeSpan(options.checkInterval + options.queryTimeout)
        while true {
            let lease = await singleton.currentLease()
            try Task.checkCancellation()
            let mismatch = mismatch(with: lease?.feed)
            if mismatch == nil {
                matchedAt = ClusterClock.monotonicNow
            }
            monitor.comparedDatabases(mismatch: ClusterClock.monotonicNow - matchedAt > mismatchDelay ? mismatch : nil)

            let caches = mismatch == nil ? uncoveredCaches(under: lease) : Set(peer.feedCacheNames)
            guard caches == current else { return caches }
            try await ClusterClock.sleep(for: Self.watchInterval)
        }
    }

    /// Describes the problem if the holder reads another database than this instance.
    private func mismatch(with holder: FeedCoverage?) -> String? {
        guard let other = holder?.database, let own = source.identity, other != own else { return nil }
        return "the holder reads \(other), but this instance reads \(own); give all instances of the cluster the same database"
    }

    private func uncoveredCaches(under lease: LeaseRecord?) -> Set<String> {
        // A free lease is taken within a moment. If the lease cannot be read, this instance may be in a minority.
        guard let coverage = lease?.feed else { return [] }
        return coverage.missing(of: peer.feedCacheNames, rules: source.rules)
    }
}
