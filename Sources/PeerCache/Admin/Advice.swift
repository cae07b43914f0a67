internal import Logging
internal import PeerCacheCore
internal import PeerCacheProtocol
internal import PeerCacheTransport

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

extension PeerStatus {
    /// What advice is given on, beside the figures. Nil: not told.
    struct Settings: Codable, Sendable {
        /// The shared secret has fewer than 22 characters: less than 128 bits, whatever they are.
        var hasShortSecret: Bool?

        init(hasShortSecret: Bool?) { self.hasShortSecret = hasShortSecret }

        init(_ core: LocalPeer) {
            if case .sharedSecret(let secret, _) = core.configuration.security?.kind { hasShortSecret = secret.utf8.count < 22 }
        }
    }
}

extension PeerStatus.Cache {
    /// What advice is given on.
    struct Costs: Codable, Sendable {
        /// Of reads past near copies, and of loader calls, in the last minute.
        var readSeconds: Double
        var loadSeconds: Double
        /// In each of the last ten minutes a read took longer on average than a load. Nil: there are no reads here, or the peer does not tell.
        var isUseless: Bool?
        /// ``CacheOptions/softTimeout``, where it has an effect.
        var softMilliseconds: Double?

        /// - Parameters:
        ///   - read: time of one on average, near hits included.
        ///   - load: of one.
        static func isUseless(read: Double, load: Double) -> Bool { read > 1.1 * load }

        var bounded: Costs {
            var costs = self
            (costs.readSeconds, costs.loadSeconds) = (min(max(0, readSeconds), 1e12), min(max(0, loadSeconds), 1e12))
            return costs
        }
    }
}

extension ClusterStatus {
    private static let readsMin = 1000.0, loadsMin = 20.0

    /// - Parameter silenced: what is not wanted.
    func advice(without silenced: Set<CachePeerConfiguration.Advice> = []) -> [Finding] {
        let caches = caches
        var found = caches.flatMap { advice(on: $0) }
        if let ratios = hitRatios, told.contains(where: { $0.fill > 0.9 }), ratios.double - ratios.now >= 0.05,
            caches.reduce(0, { $0 + $1.readCount }) * 60 >= Self.readsMin
        {
            let (now, double) = (Figures.percent(ratios.now, of: 1), Figures.percent(ratios.double, of: 1))
            found.append(
                .advice(
                    .moreMemory, "More memory would help", "\(now) of the reads hit. With double the memory it would be \(double).",
                    toDo: "Raise \(memorySetting)."))
        }
        let zones = Set(present.map(\.zone))
        if present.count > 1, zones.count == 1, let zone = zones.first, !zone.isEmpty, caches.contains(where: { $0.copies > 1 }) {
            found.append(
                .advice(
                    .oneZone, "All copies are in zone \(zone)", "If it fails, everything that is held is lost.",
                    toDo: "Start peers in another zone, too, and set their `identity.zone`."))
        }
        if told.contains(where: { $0.settings?.hasShortSecret == true }) {
            found.append(
                .advice(
                    .shortSecret, "The shared secret is short", "Whoever records a connection can find it by trying, unless it is random.",
                    toDo: "Change it to 32 random bytes, for example of `openssl rand -hex 32`."))
        }
        return found.filter { finding in finding.advice.map { !silenced.contains($0) } ?? true }
    }

    private func advice(on cache: CacheSum) -> [Finding] {
        guard let costs = cache.costs else { return [] }
        var found: [Finding] = []
        if costs.isUseless == true, cache.readCount * 60 >= Self.readsMin, cache.loads * 60 >= Self.loadsMin {
            let read = costs.readSeconds / cache.readCount, load = costs.loadSeconds / cache.loads
            if PeerStatus.Cache.Costs.isUseless(read: read, load: load) {
                let (one, other) = (Figures.duration(nanoseconds: read * 1e9), Figures.duration(nanoseconds: load * 1e9))
                found.append(
                    .advice(
                        .uselessCache, "\(cache.name) costs more than it saves",
                        "A read takes \(one) on average, and its loader alone \(other). \(Figures.percent(cache.hits, of: cache.readCount)) of the reads hit.",
                        toDo: "Give its values a longer `ttl`, or do without this cache."))
            }
        }
        if let soft = costs.softMilliseconds, soft > 0, cache.loads * 60 >= Self.loadsMin, let fast = cache.loaders.quantile(0.05, .loads),
            fast > soft * 1e6
        {
            found.append(
                .advice(
                    .softTimeout, "The loader of \(cache.name) is always slower than `softTimeout`",
                    "95 of 100 calls take longer than \(Figures.duration(nanoseconds: soft * 1e6)): readers wait that long for nothing, and get the expired value.",
                    toDo: "Set `softTimeout` to zero, or above \(Figures.duration(nanoseconds: cache.loaders.quantile(0.95, .loads)))."))
        }
        return found
    }
}

extension LocalPeer {
    /// In rounds of ``Housekeeping``: ten minutes.
    static let adviceRounds = 6000

    /// Logs what the admin page advises, each once. One peer does it for the cluster: the owner of the first slot.
    func logAdvice(_ transport: PeerTransport) {
        guard let first = Slot(index: 0), table.routing.placement.owner(of: first) == me else { return }
        _ = tasks.start {
            let status = await self.metrics.collector.status(self, transport)
            for finding in status.advice(without: self.configuration.silencedAdvice) {
                guard let advice = finding.advice, self.metrics.advised.withLock({ $0.insert(finding.title).inserted }) else { continue }
                self.logger.notice(
                    "\(finding.title). \(finding.detail) \(finding.toDo)",
                    metadata: [LogKey.reason.rawValue: "to silence this: silencedAdvice = [.\(advice.rawValue)]"])
            }
        }
    }
}
