package import CoreMetrics

/// The latency histograms and other metrics of one cache, apart from its counters.
package final class CacheMetrics: Sendable {
    package enum Operation: Int, CaseIterable, Sendable {
        case get
        case getMany
        case set
        case remove
    }

    package enum SingleSeries: Int, CaseIterable, Sendable {
        case all
    }

    /// Records the durations of loader calls.
    package struct Loads: Sendable {
        package let durations = StripedHistograms<SingleSeries>(.loads)
        package let timer: Timer?

        package func recordNanoseconds(_ duration: Int64) {
            durations.record(.all, nanoseconds: duration)
            timer?.recordNanoseconds(duration)
        }
    }

    package let labels: MetricLabels
    package let loadError = Lock<(any Error)?>(nil)
    /// The latency of this process's operations. Near-cache hits are excluded, because reading the clock would slow them noticeably.
    package let operations = StripedHistograms<Operation>(.calls)
    package let loadDuration: Loads

    package init(labels: MetricLabels, loadTimer: Timer?) {
        self.labels = labels
        loadDuration = Loads(timer: loadTimer)
    }
}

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
    /// Near-cache hits that were checked against the owner's entry, and those found to be stale.
    case nearSamples
    case nearStale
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
