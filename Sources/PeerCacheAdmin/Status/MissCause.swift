internal import PeerCacheStore

/// A reason for a low hit ratio. The raw values are keys in the JSON of ``PeerStatus``.
package enum MissCause: String, CaseIterable, Sendable {
    case uncachedNil
    case tooManyTags
    case tooLarge
    case notStored
    case newKey
    case expired
    case evicted
    case invalidated
    case undecodable
    case ownerLost

    /// The causes that are found when a load ends. The read that began the load has been counted as a miss of a new key.
    static let unstoredLoads: [MissCause] = [.uncachedNil, .tooManyTags, .tooLarge, .notStored]

    /// A few words for the table of caches.
    func summary(hasLoader: Bool) -> String {
        switch self {
        case .uncachedNil:
            "nil is not cached"
        case .tooManyTags:
            "values have too many tags"
        case .tooLarge:
            "values are too large"
        case .notStored:
            "loads are not stored"
        case .newKey:
            hasLoader ? "keys do not repeat" : "keys were never written"
        case .expired:
            "values expire"
        case .evicted:
            "memory is full"
        case .invalidated:
            "values are invalidated"
        case .undecodable:
            "values cannot be decoded"
        case .ownerLost:
            "peers were lost"
        }
    }

    func remedy(hasLoader: Bool) -> String {
        switch self {
        case .uncachedNil:
            "Set `absentFor`, so that a missing row is remembered. A nil that was built from other caches is never cached."
        case .tooManyTags:
            "A value can have \(ValueTags.countMax) tags. Replace some of them with a common tag, such as that of the parent row."
        case .tooLarge:
            "Split the values, or compress them with a codec. The peers' logs name the limit."
        case .notStored:
            "Look for `isStored: false`, a TTL of zero, responses that forbid caching, or inputs that could not be read."
        case .newKey where hasLoader:
            "Remove unique parts, such as a time or a request ID, from the keys. If the cache has just started, wait for it to fill."
        case .newKey:
            "Check that readers and writers build their keys in the same way. Nothing to do if most keys are expected to be missing."
        case .expired:
            "Raise `ttl`, or set `refreshAt`."
        case .evicted:
            "Give the cache more memory, or store smaller values."
        case .invalidated:
            "Invalidate single keys instead of broad tags or the whole cache, and name the columns that matter in feed rules."
        case .undecodable:
            "Change the cache's `version` whenever its type changes."
        case .ownerLost:
            "Nothing to do once the cluster is stable."
        }
    }
}

extension CacheTotals {
    /// A hit ratio below this is explained.
    private static let lowHitRatio = 0.5
    /// The reads that the last minute must have had, so that a first request to an empty cache does not look like a fault.
    private static let explainedReadsMin: UInt64 = 10

    /// The most frequent cause of misses, if the hit ratio is low.
    var causeOfLowHitRatio: MissCause? {
        guard recentReadCount >= Self.explainedReadsMin, hits < Self.lowHitRatio * readCount else { return nil }
        var rates = missRates
        let unstoredRate = MissCause.unstoredLoads.reduce(0) { $0 + rates[$1, default: 0] }
        rates[.newKey, default: 0] -= unstoredRate + nilHits

        let occurring = MissCause.allCases.filter { rates[$0, default: 0] > 0 }
        return occurring.max { rates[$0, default: 0] < rates[$1, default: 0] }
    }

    /// Explains a low hit ratio on the cache's page.
    var lowHitRatioFinding: Finding? {
        guard let cause = causeOfLowHitRatio else { return nil }
        let share = NumberFormat.percent(min(missRates[cause, default: 0], readCount), of: readCount)
        return Finding(
            level: .advice,
            title: "The hit ratio is low because \(cause.summary(hasLoader: hasLoader))",
            detail: "\(share) of the last minute's reads missed for this reason.",
            remedy: cause.remedy(hasLoader: hasLoader)
        )
    }
}
