internal import PeerCacheEngine
internal import PeerCacheAdmin

extension CachePeerConfiguration {
    /// A setting that costs something, as measured in the running cluster. It is among the first lines of the admin page, and once in the log of one peer.
    public enum Advice: String, Sendable, Hashable, Codable, CaseIterable {
        /// For ten minutes reads of a cache have taken longer on average than its loader alone would.
        case uselessCache
        /// The loader of a cache nearly always takes longer than ``CacheOptions/softTimeout``.
        case softTimeout
        /// Double the ``CachePeerConfiguration/memory`` would answer at least five of 100 reads more.
        case moreMemory
        /// All peers are in one zone, and with them all copies.
        case oneZone
        /// The shared secret is so short that it can be guessed, unless it is random.
        case shortSecret
    }
}

extension CachePeer {

    /// Logs what the admin page advises, each once. One peer does it for the cluster: the owner of the first slot.
    func logAdvice() {
        guard let first = Slot(index: 0), cluster.routing.placement.owner(of: first) == cluster.me else { return }
        cluster.tasks.start {
            let status = await self.clusterStatus()
            for finding in status.advice(without: status.silenced) {
                guard let advice = finding.advice, self.metrics.advised.withLock({ $0.insert(finding.title).inserted }) else { continue }
                self.logger.notice(
                    "\(finding.title). \(finding.detail) \(finding.toDo)",
                    metadata: [LogKey.reason.rawValue: "to silence this: silencedAdvice = [.\(advice.rawValue)]"])
            }
        }
    }
}
