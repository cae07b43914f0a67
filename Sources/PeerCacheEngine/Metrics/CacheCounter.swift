/// The counters that a peer keeps for each cache.
package enum CacheCounter: Int, CaseIterable, Sendable {
    /// Reads served by the near cache, by the local store, and by another peer.
    case nearHits
    case ownHits
    case peerHits
    /// One counter for each `MissReason`, and `missedUntold` for an unknown reason. A miss counts even if a load then finds a value.
    case missedNeverHeld
    case missedExpired
    case missedEvicted
    case missedRemoved
    case missedTagged
    case missedUndecodable
    case missedLost
    case missedUntold
    /// Loader calls on this peer, loader calls that threw or timed out, and reads that waited for a load that was already running.
    case loads
    case loadErrors
    case coalescedWaits
    /// Reads rejected because too many loaders were running, or too many callers were waiting for the same load.
    case loadsRefused
    /// Loads that ran at the caller because no replica responded. Their results are not stored.
    case fallbackLoads
    /// Requests from other peers that this peer served.
    case served
    case sets
    case removes
    /// Stored bytes that the codec could not decode.
    case decodeFailures
    /// Loaded values that were not stored because of a newer write, removal or eviction watermark.
    case fillsForgotten
    case valuesTooLarge
    /// Loads on this peer whose results could not be cached, by reason.
    case uncachedNils
    case uncachedForTags
    case uncachedForSize
    case uncachedByRequest
    /// Near-cache hits that were checked against the owner's entry, and those found to be stale.
    case nearSamples
    case nearStale
    /// Reads that this peer answered with a cached nil, as the owner. Their readers count them as misses.
    case nilHits
    /// Reads that returned an expired value because the loader failed or was slow.
    case expiredHits
    /// Hits and misses in the tier, which is read when no peer has the key.
    case tierHits
    case tierMisses
    /// Entries that an audit compared with the data source, and those that it found to be stale.
    case audits
    case auditStale
}

extension StripedCounters<CacheCounter> {
    /// The number of misses, for all reasons together.
    package var misses: UInt64 {
        WireMiss.allCases.reduce(value(.missedUntold)) { total, reason in total &+ value(reason.counter) }
    }
}
