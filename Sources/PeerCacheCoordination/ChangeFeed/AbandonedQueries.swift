internal import PeerCacheEngine

/// Decides when a feed stops waiting for a query that has ignored its timeout.
///
/// The feed must try again, because a query on a dead connection may never end. But each abandoned query can occupy a connection of the
/// application's pool, so every one that is still running doubles the wait for the next.
final class AbandonedQueries: Sendable {
    /// Each closure returns whether its query has ended.
    private let queries = Lock<[@Sendable () -> Bool]>([])

    /// Returns when the query has ended, or when it has been abandoned.
    func waitOrAbandon(_ query: RunningQuery<some Sendable>, timeout: Duration) async throws {
        var waitCount = 0
        while try await query.result(until: ClusterClock.monotonicNow + TimeSpan(timeout)) == nil {
            waitCount += 1
            let isAbandoned = queries.withLock { queries in
                queries.removeAll { hasEnded in hasEnded() }
                guard waitCount >> queries.count > 0 else { return false }
                queries.append { query.hasEnded }
                return true
            }
            if isAbandoned {
                return
            }
        }
    }
}
