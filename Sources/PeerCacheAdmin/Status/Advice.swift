internal import PeerCacheCore

/// The kinds of advice. They mirror the public `CachePeerConfiguration.Advice`, which silences them.
package enum AdviceKind: String, Sendable, CaseIterable {
    case uselessCache, softTimeout, moreMemory, oneZone, shortSecret
}

extension PeerStatus {
    /// What advice is given on, beside the figures. Nil: not told.
    package struct Settings: Codable, Sendable {
        /// The shared secret has fewer than 22 characters: less than 128 bits, whatever they are.
        var hasShortSecret: Bool?

        package init(hasShortSecret: Bool?) { self.hasShortSecret = hasShortSecret }
    }
}

extension PeerStatus.Cache {
    package var readCount: UInt64 { near + own + peer + misses }

    /// What advice is given on.
    package struct Costs: Codable, Sendable {
        /// Of reads past near copies, and of loader calls, in the last minute.
        package var readSeconds: Double
        package var loadSeconds: Double
        /// In each of the last ten minutes a read took longer on average than a load. Nil: there are no reads here, or the peer does not tell.
        package var isUseless: Bool?
        /// ``CacheOptions/softTimeout``, where it has an effect.
        package var softMilliseconds: Double?

        package init(readSeconds: Double, loadSeconds: Double, isUseless: Bool? = nil, softMilliseconds: Double? = nil) {
            (self.readSeconds, self.loadSeconds, self.isUseless) = (readSeconds, loadSeconds, isUseless)
            self.softMilliseconds = softMilliseconds
        }

        /// - Parameters:
        ///   - read: time of one on average, near hits included.
        ///   - load: of one.
        package static func isUseless(read: Double, load: Double) -> Bool { read > 1.1 * load }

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
    package func advice(without silenced: Set<AdviceKind> = []) -> [Finding] {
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
