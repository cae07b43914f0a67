package import CoreMetrics

/// What one cache measures beside its counters.
package final class CacheMetrics: Sendable {
    package enum Operation: Int, CaseIterable, Sendable { case get, getMany, set, remove }
    package enum Single: Int, CaseIterable, Sendable { case all }

    /// Loader calls.
    package struct Loads: Sendable {
        package let durations = StripedHistograms<Single>(.loads)
        package let timer: Timer?

        package func recordNanoseconds(_ duration: Int64) {
            durations.record(.all, nanoseconds: duration)
            timer?.recordNanoseconds(duration)
        }
    }

    package let labels: MetricLabels
    /// What the last failed loader call threw.
    package let loadError = Lock<(any Error)?>(nil)
    /// Operations of this process; not those that a near copy answered: to look at a clock takes a good part of their time.
    package let operations = StripedHistograms<Operation>(.calls)
    package let loadDuration: Loads

    package init(labels: MetricLabels, loadTimer: Timer?) {
        self.labels = labels
        loadDuration = Loads(timer: loadTimer)
    }
}

/// What one cache counts on this peer.
package enum CacheCounter: Int, CaseIterable, Sendable {
    /// Reads answered by a near copy, by the own store, by another peer.
    case nearHits, ownHits, peerHits
    /// Reads that no copy answered, by `MissReason`: loaded, or absent. The last are those of which another peer did not say why.
    case missedNeverHeld, missedExpired, missedEvicted, missedRemoved, missedTagged, missedUndecodable, missedLost, missedUntold
    /// Loader calls on this peer, those that threw or timed out, and callers that shared another's call.
    case loads, loadErrors, coalescedWaits
    /// Reads that found too many loaders running, or too many waiting for the same.
    case loadsRefused
    /// Loads at the caller because no holder answered; not stored.
    case fallbackLoads
    /// Requests of other peers for this cache.
    case served
    case sets, removes
    /// Stored bytes that the codec could not decode.
    case decodeFailures
    /// Fills that lost against a newer write, removal or floor.
    case fillsForgotten
    /// Loaded values that are too large to be stored.
    case valuesTooLarge
    /// Near hits that were compared with what the owner held, and those that were older.
    case nearSamples, nearStale
    /// Reads that got an expired value, as the loader had not delivered.
    case expiredHits
    /// Keys that the tier was asked for, as no peer held them: it had a value, or none.
    case tierHits, tierMisses
}

extension StripedCounters<CacheCounter> {
    /// For whatever reason.
    package var misses: UInt64 { WireMiss.allCases.reduce(value(.missedUntold)) { $0 &+ value($1.counter) } }
}
