internal import PeerCacheCore

/// The kinds of tuning advice. They mirror the public `CachePeerConfiguration.Advice`, with which users silence advice.
package enum AdviceKind: String, Sendable, CaseIterable {
    case uselessCache
    case softTimeout
    case moreMemory
    case oneZone
    case shortSecret
}

extension PeerStatus {
    /// The configuration details on which advice is based. A field is nil if the peer does not report it.
    package struct Settings: Codable, Sendable {
        /// Whether the shared secret has fewer than 22 characters, which is too short for 128 bits of entropy.
        var hasShortSecret: Bool?

        package init(hasShortSecret: Bool?) {
            self.hasShortSecret = hasShortSecret
        }
    }
}

extension PeerStatus.Cache {
    package var readCount: UInt64 { near + own + peer + misses }

    /// The time that a cache spends on reads and loads. Tuning advice is based on these timings.
    package struct Costs: Codable, Sendable {
        /// The total time spent in the last minute on reads that missed the near cache. `loadSeconds` is the total for loader calls.
        package var readSeconds: Double
        package var loadSeconds: Double
        /// Whether reads have been slower than loads on average for the last ten minutes. This is nil if unknown or if there were no reads.
        package var isUseless: Bool?
        /// The cache's ``CacheOptions/softTimeout``, or nil if it has no effect.
        package var softMilliseconds: Double?

        package init(readSeconds: Double, loadSeconds: Double, isUseless: Bool? = nil, softMilliseconds: Double? = nil) {
            self.readSeconds = readSeconds
            self.loadSeconds = loadSeconds
            self.isUseless = isUseless
            self.softMilliseconds = softMilliseconds
        }

        /// Returns whether the average read, including near-cache hits, takes more than 10 % longer than the average load.
        package static func isUseless(read: Double, load: Double) -> Bool {
            read > 1.1 * load
        }

        var bounded: Costs {
            var costs = self
            costs.readSeconds = min(max(0, readSeconds), 1e12)
            costs.loadSeconds = min(max(0, loadSeconds), 1e12)
            return costs
        }
    }
}

extension ClusterStatus {
    private static let readsMin = 1000.0
    private static let loadsMin = 20.0

    /// Returns the tuning advice that applies to the cluster, except for the `silenced` kinds.
    package func advice(without silenced: Set<AdviceKind> = []) -> [Finding] {
        let caches = caches
        var found = caches.flatMap { advice(on: $0) }
        if let ratios = hitRatios, reported.contains(where: { $0.memoryUtilization > 0.9 }), ratios.double - ratios.now >= 0.05,
            caches.reduce(0, { $0 + $1.readCount }) * 60 >= Self.readsMin
        {
            let now = NumberFormat.percent(ratios.now, of: 1)
            let double = NumberFormat.percent(ratios.double, of: 1)
            found.append(
                .advice(
                    .moreMemory,
                    "More memory would help",
                    "The hit ratio is \(now). With twice the memory it would be \(double).",
                    remedy: "Increase \(memorySetting)."
                )
            )
        }
        let zones = Set(present.map(\.zone))
        if present.count > 1, zones.count == 1, let zone = zones.first, !zone.isEmpty, caches.contains(where: { $0.copies > 1 }) {
            found.append(
                .advice(
                    .oneZone,
                    "All replicas are in zone \(zone)",
                    "If that zone fails, all cached data is lost.",
                    remedy: "Add peers in another zone, and set their `identity.zone`."
                )
            )
        }
        if reported.contains(where: { $0.settings?.hasShortSecret == true }) {
            found.append(
                .advice(
                    .shortSecret,
                    "The shared secret is short",
                    "Unless it is random, an attacker who records a connection can find it by brute force.",
                    remedy: "Change it to 32 random bytes, for example from `openssl rand -hex 32`."
                )
            )
        }
        return found.filter { finding in finding.advice.map { !silenced.contains($0) } ?? true }
    }

    private func advice(on cache: CacheTotals) -> [Finding] {
        guard let costs = cache.costs else { return [] }
        var found: [Finding] = []
        if costs.isUseless == true, cache.readCount * 60 >= Self.readsMin, cache.loads * 60 >= Self.loadsMin {
            let read = costs.readSeconds / cache.readCount
            let load = costs.loadSeconds / cache.loads
            if PeerStatus.Cache.Costs.isUseless(read: read, load: load) {
                let readTime = NumberFormat.duration(nanoseconds: read * 1e9)
                let loadTime = NumberFormat.duration(nanoseconds: load * 1e9)
                found.append(
                    .advice(
                        .uselessCache,
                        "\(cache.name) costs more than it saves",
                        "A read takes \(readTime) on average, but the loader alone takes \(loadTime). The hit ratio is \(NumberFormat.percent(cache.hits, of: cache.readCount)).",
                        remedy: "Give its values a longer `ttl`, or remove this cache."
                    )
                )
            }
        }
        if let softMilliseconds = costs.softMilliseconds, softMilliseconds > 0, cache.loads * 60 >= Self.loadsMin,
            let p5Nanoseconds = cache.loadHistogram.quantile(0.05, .loads), p5Nanoseconds > softMilliseconds * 1e6
        {
            found.append(
                .advice(
                    .softTimeout,
                    "The loader of \(cache.name) is always slower than `softTimeout`",
                    "95 % of calls take longer than \(NumberFormat.duration(nanoseconds: softMilliseconds * 1e6)), so readers wait that long and still get the stale value.",
                    remedy:
                        "Set `softTimeout` to zero, or above \(NumberFormat.duration(nanoseconds: cache.loadHistogram.quantile(0.95, .loads)))."
                )
            )
        }
        return found
    }
}
