// This file diagnoses the cluster's caches. `ClusterFindings.swift` diagnoses its members.

extension ClusterStatus {
    func cacheFindings(of caches: [CacheTotals]) -> [Finding] {
        var findings: [Finding] = []
        for cache in caches where cache.isIrreplaceable == true && cache.evictions > 0 {
            findings.append(lostValues(in: cache))
        }
        for cache in caches where cache.audit.stale > 0 {
            findings.append(staleValues(in: cache))
        }

        let evicting = caches.filter { $0.evictions > 0 && !$0.hasLoader && $0.isIrreplaceable != true }
        if !evicting.isEmpty {
            findings.append(evictions(from: evicting))
        }

        findings += loadFailuresByCause(in: caches.filter(\.hasFailingLoads))

        let rejecting = caches.filter { $0.refused > 0 }
        if !rejecting.isEmpty {
            findings.append(rejectedReads(in: rejecting))
        }

        let totalBytes = caches.reduce(0) { $0 + $1.bytes }
        for cache in caches where cache.isRarelyRead {
            let holdsMostData = 2 * cache.bytes > totalBytes
            if holdsMostData, hasNearlyFullStore {
                findings.append(wastedMemory(in: cache, totalBytes: totalBytes))
            }
        }
        return findings
    }

    /// Whether every peer has a Redis port, as `peercache-node` does. Operators of such peers cannot set options per cache.
    private var hasOnlyRedisPeers: Bool { reported.allSatisfy { $0.redisClients != nil } }

    private func lostValues(in cache: CacheTotals) -> Finding {
        let alternative = hasOnlyRedisPeers ? "" : ", or give the caches that fill it a `memoryMax`"
        return .wrong(
            title: "\(cache.name) is losing values because memory is full",
            detail: """
                \(NumberFormat.count(cache.evictions)) entries per second are evicted, and no loader restores them. \
                If they are sessions, users are logged out.
                """,
            remedy: "Increase \(memorySetting)\(alternative)."
        )
    }

    private func staleValues(in cache: CacheTotals) -> Finding {
        let audit = cache.audit
        return .wrong(
            title: "\(cache.name) had stale values",
            detail: """
                In the last hour, \(audit.stale) of \(audit.checked) checked values differed from the source; \
                the oldest had been cached for \(NumberFormat.span(.seconds(audit.oldestSeconds))).
                """,
            remedy: "Find the code that changes this data without invalidating it. The peers' logs name the keys that were removed."
        )
    }

    /// Reports evictions from caches without a loader. Only the operator knows whether clients can recompute those values.
    private func evictions(from caches: [CacheTotals]) -> Finding {
        let names = caches.map(\.name)
        let fullPeers = members.filter { member in
            guard let report = member.reported else { return false }
            return report.caches.contains { names.contains($0.name) && $0.evictions > 0 }
        }
        let rate = NumberFormat.count(Self.totals(caches).evictions)
        let source = names.count == 1 ? "" : " from \(Finding.list(names))"
        return .moving(
            title: "Entries are being evicted from \(Self.nameOrCount(of: caches))",
            detail: """
                The memory of \(Finding.list(fullPeers)) is full. \
                \(rate) entries per second are evicted\(source), and no loader restores them.
                """,
            remedy: """
                Nothing to do if clients can recompute these values. \
                If they are sessions, locks or counters, increase \(memorySetting).
                """
        )
    }

    /// Returns one finding per cause of load failures, starting with the cause that affects the most caches.
    private func loadFailuresByCause(in caches: [CacheTotals]) -> [Finding] {
        let cachesByCause = Dictionary(grouping: caches, by: \.failureCause)
        let groups = cachesByCause.values.sorted { left, right in
            if left.count != right.count {
                return left.count > right.count
            }
            return left[0].name < right[0].name
        }
        return groups.map { loadFailures(in: $0) }
    }

    private func loadFailures(in caches: [CacheTotals]) -> Finding {
        var detail = ""
        if caches.count > 1 {
            detail += "\(Finding.list(caches.map(\.name))): "
        }
        detail += "\(Self.totals(caches).loadErrorRatioText) of the last minute's loader calls threw"

        let failures = caches.compactMap(\.failure)
        if let message = failures.first?.text {
            let singleLine = message.split(whereSeparator: \.isNewline).joined(separator: " ")
            detail += ", most recently “\(singleLine)”"
        }

        let staleSeconds = failures.map(\.staleSeconds).min() ?? 0
        if staleSeconds > 0, failures.count == caches.count {
            detail += ". Stale values can be served for another \(NumberFormat.span(.seconds(staleSeconds)))."
        } else {
            detail += ". Reads fail on a cache miss."
        }
        return .wrong(title: "Loads are failing in \(Self.nameOrCount(of: caches))", detail: detail, remedy: "Check the data source.")
    }

    private func rejectedReads(in caches: [CacheTotals]) -> Finding {
        .wrong(
            title: "Reads are being rejected",
            detail: "Too many loaders are running, or too many callers are waiting for one load: \(Finding.list(caches.map(\.name))).",
            remedy: "Find out why the data source is slow."
        )
    }

    private func wastedMemory(in cache: CacheTotals, totalBytes: Int) -> Finding {
        let share = NumberFormat.percent(Double(cache.bytes), of: Double(totalBytes))
        let limit = hasOnlyRedisPeers ? "Give its keys a short expiry" : "Give it a `memoryMax`"
        return .wrong(
            title: "\(cache.name) fills the memory but is rarely read",
            detail: """
                It holds \(share) of the cached data. Fewer than 5 % of its values are read again, \
                and other entries are evicted to make room for them.
                """,
            remedy: "\(limit), and avoid unique parts in keys."
        )
    }

    private static func nameOrCount(of caches: [CacheTotals]) -> String {
        caches.count == 1 ? caches[0].name : "\(caches.count) caches"
    }
}

extension CacheTotals {
    /// The fraction of loads that may fail before it is reported.
    private static let loadErrorRatioMax = 0.05
    /// A cache is rarely read if it stores more than this many new values for each hit.
    private static let newValuesPerHitMax = 20.0

    fileprivate var hasFailingLoads: Bool { loads > 0 && loadErrors / loads > Self.loadErrorRatioMax }

    /// The last load error without its digits, so that messages that differ only in a key or a port count as the same cause.
    fileprivate var failureCause: String {
        guard let failure else { return "" }
        return failure.text.filter { !$0.isNumber }
    }

    /// Whether the cache evicts entries to store values that are rarely read.
    fileprivate var isRarelyRead: Bool {
        guard evictions > 0, isIrreplaceable != true else { return false }
        let newValues = loads + writes
        return newValues > 1 && Self.newValuesPerHitMax * hits < newValues
    }
}
