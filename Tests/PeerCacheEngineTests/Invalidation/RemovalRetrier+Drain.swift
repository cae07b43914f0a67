@testable import PeerCacheEngine

extension RemovalRetrier {
    /// Retries until all removals are acknowledged. Returns `false` if some are still pending after the timeout.
    func drain(within timeout: Duration) async -> Bool {
        await retry(until: ClusterClock.monotonicNow + TimeSpan(timeout)) { !pendingRemovals.isIdle }
        return pendingRemovals.isIdle
    }
}
