/// Combines the statistics that the peers reported into those of the whole cluster.
extension ClusterStatus {
    /// The statistics of the application's caches, starting with the most frequently read.
    var caches: [CacheTotals] { allCaches.filter { !LibraryCaches.contains($0.name) } }

    /// Like ``caches``, but including the library's own.
    var allCaches: [CacheTotals] {
        var totalsByName: [String: CacheTotals] = [:]
        for peer in reported {
            for cache in peer.caches {
                var totals = totalsByName[cache.name] ?? CacheTotals(name: cache.name, isStrict: cache.isStrict, copies: cache.copies)
                totals.add(cache, window: peer.rateWindow)
                totalsByName[cache.name] = totals
            }
        }

        // The second sort is stable, so caches with equal rates stay in the order of their names.
        let sortedByName = totalsByName.values.sorted(naturallyBy: \.name)
        return sortedByName.sorted { $0.readCount > $1.readCount }
    }

    /// The cluster's hit ratio, and its estimated value with half or twice the memory. Nil if there were no reads.
    var hitRatios: HitRatios? {
        var lostPerSecond = 0.0
        var gainedPerSecond = 0.0
        for report in reported {
            lostPerSecond += report.hitsLostByHalf / report.rateWindow
            gainedPerSecond += report.hitsGainedByDouble / report.rateWindow
        }
        let totals = Self.totals(caches)
        return HitRatios(reads: totals.readCount, hits: totals.hits, lost: lostPerSecond, gained: gainedPerSecond)
    }

    static func totals(_ caches: [CacheTotals]) -> CacheTotals {
        var totals = CacheTotals(name: "", isStrict: false, copies: 0)
        for cache in caches {
            totals.add(cache)
        }
        return totals
    }

    /// A copy of this status with all secret keys removed from the lists of hot keys. During a deploy that enables `keysAreSecret`, the
    /// old instances still report the keys.
    var withoutSecretKeys: ClusterStatus {
        let secretCaches = reported.flatMap(\.caches).filter(\.keysAreSecret)
        let secretNames = Set(secretCaches.map(\.name))
        var status = self
        for index in members.indices {
            status.members[index].reported?.hotKeys.removeAll { secretNames.contains($0.cache) }
        }
        return status
    }

    /// A copy of this status in which the hot keys of response caches are URLs.
    var withReadablePageKeys: ClusterStatus {
        let pageCaches = reported.flatMap(\.caches).filter(\.storesPages)
        let names = Set(pageCaches.map(\.name))
        var status = self
        for (memberIndex, member) in members.enumerated() {
            let keys = member.reported?.hotKeys ?? []
            for (keyIndex, key) in keys.enumerated() where names.contains(key.cache) {
                status.members[memberIndex].reported?.hotKeys[keyIndex].key = PageKey.text(ofReported: key.key)
            }
        }
        return status
    }

    /// The hot keys of all peers, starting with the most frequently read. Each share refers to the reads of the whole cluster.
    var hotKeys: [PeerStatus.HotKey] {
        var sums: [String: PeerStatus.HotKey] = [:]
        for key in reported.flatMap(\.hotKeys) {
            let id = "\(key.cache)\u{0}\(key.key)"
            var sum = sums[id] ?? PeerStatus.HotKey(cache: key.cache, key: key.key, share: 0, readsPerSecond: 0)
            sum.readsPerSecond += key.readsPerSecond
            sums[id] = sum
        }

        var keys = Array(sums.values)
        let totalReadsPerSecond = reported.reduce(0) { $0 + $1.readsPerSecond }
        if totalReadsPerSecond > 0 {
            for index in keys.indices {
                keys[index].share = min(1, keys[index].readsPerSecond / totalReadsPerSecond)
            }
        }

        return keys.sorted { left, right in
            if left.readsPerSecond != right.readsPerSecond {
                return left.readsPerSecond > right.readsPerSecond
            }
            return (left.cache, left.key) < (right.cache, right.key)
        }
    }

    /// Sums the peers' read or load counts for each ten-second period, oldest first.
    func trend(_ path: KeyPath<PeerStatus, [UInt64]>) -> [UInt64] {
        let trends = reported.map { $0[keyPath: path] }
        let periodCount = trends.map(\.count).max() ?? 0
        var sums = [UInt64](repeating: 0, count: periodCount)
        for trend in trends {
            // All trends end now, but a peer that started recently has fewer periods.
            let firstPeriod = periodCount - trend.count
            for (index, value) in trend.enumerated() {
                sums[firstPeriod + index] &+= value
            }
        }
        return sums
    }
}

extension PeerStatus {
    /// The seconds by which to divide a count to get a rate. It is at least one, so that a peer that has just started shows no spike.
    var rateWindow: Double { max(1, window) }

    var applicationCaches: [Cache] { caches.filter { !LibraryCaches.contains($0.name) } }

    var readsPerSecond: Double {
        let reads = applicationCaches.reduce(0) { $0 + Double($1.readCount) }
        return reads / rateWindow
    }

    /// The fraction of the store's memory limit that is in use, 0...1.
    var memoryUtilization: Double {
        guard storeLimit > 0 else { return 0 }
        return min(1, Double(storeBytes) / Double(storeLimit))
    }
}
