package import PeerCacheCore

/// How the entries of a transfer batch are combined with the local ones. The associated values are clock readings.
package enum BatchMode: Hashable, Sendable {
    /// The batch replaces the local copy. Local writes at or after `keepingSince` are newer than the batch, so they are kept.
    case replace(keepingSince: ClockReading)
    /// The batch replaces a local copy that has diverged. A separate group of peers began writing to that copy at the time `since`.
    case replaceDiverged(since: ClockReading)
    /// The batch adds the writes made at or after the time `since`. The local copy may have missed them when the owner crashed.
    case merge(since: ClockReading)
    /// Like `merge`, but the batch comes from a stale copy, and applies only to the caches that the coverage includes.
    case mergeStale(since: ClockReading, StaleCoverage)
    /// The batch comes from a copy that has diverged. A separate group of peers began writing to that copy at the time `since`. Earlier
    /// removals in the batch are applied too, because that group may have acknowledged them before it noticed the partition.
    case mergeDiverged(since: ClockReading)
    /// The batch comes from another group's stale copy. Its values may be outdated, so only its removals are applied.
    case mergeRemovals

    /// The sender of the batch may leave out entries that are older than this clock reading.
    package var oldestNeeded: ClockReading {
        switch self {
        case .merge(let since), .mergeStale(let since, _):
            since
        case .replace, .replaceDiverged, .mergeDiverged, .mergeRemovals:
            .zero
        }
    }

    package var isDiverged: Bool {
        switch self {
        case .replaceDiverged, .mergeDiverged, .mergeRemovals:
            true
        case .replace, .merge, .mergeStale:
            false
        }
    }

    package var isReplacement: Bool {
        switch self {
        case .replace, .replaceDiverged:
            true
        case .merge, .mergeStale, .mergeDiverged, .mergeRemovals:
            false
        }
    }
}
