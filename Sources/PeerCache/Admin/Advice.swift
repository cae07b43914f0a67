internal import PeerCacheEngine
internal import PeerCacheAdmin

extension CachePeerConfiguration {
    /// A recommendation to change a setting, based on the running cluster. It appears at the top of the admin page and is logged once.
    public enum Advice: String, Sendable, Hashable, Codable, CaseIterable {
        /// Reading from a cache has been slower on average than calling its loader directly, and this has lasted for ten minutes.
        case uselessCache
        /// The loader of a cache nearly always takes longer than ``CacheOptions/softTimeout``.
        case softTimeout
        /// Doubling ``CachePeerConfiguration/memory`` would raise the hit ratio by at least five percentage points.
        case moreMemory
        /// All peers, and therefore all replicas, are in one zone.
        case oneZone
        /// The shared secret is short. Unless the secret is random, an attacker could guess it.
        case shortSecret
    }
}

extension CachePeer {
    /// Logs each piece of advice once. Only the peer that owns the first slot logs advice, on behalf of the whole cluster.
    func logAdvice() {
        guard let first = Slot(index: 0), cluster.routing.placement.owner(of: first) == cluster.me else { return }
        cluster.tasks.start {
            let status = await self.clusterStatus()
            for finding in status.advice(without: status.silenced) {
                guard let advice = finding.advice else { continue }
                guard self.metrics.adviceLog.admits(finding.title) else { continue }
                self.logger.notice(
                    "\(finding.title). \(finding.detail) \(finding.remedy)",
                    metadata: [LogKey.reason.rawValue: "to silence this: silencedAdvice = [.\(advice.rawValue)]"]
                )
            }
        }
    }
}
