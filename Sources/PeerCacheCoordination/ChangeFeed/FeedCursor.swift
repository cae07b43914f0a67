internal import PeerCacheEngine

/// Decides where each poll of a ``FeedReader`` starts.
///
/// IDs commit out of order, so only a *scan* from the beginning of the table finds every row. A scan is normally cheap. But while an old
/// snapshot is open, as during `pg_dump`, it passes over all rows that were deleted since then. Scans therefore get a fixed share of the
/// time, and the polls between them read only the recent IDs.
struct FeedCursor {
    /// How many rows a poll reads again. A row that commits after more newer rows than this can wait for the next scan.
    private static let recentRows = 2_000
    /// The pause after a scan, as a multiple of its duration.
    private static let scanPauseFactor = 50
    private static let scanPauseMax = TimeSpan.seconds(60)

    /// The highest IDs that the reader knows of, in ascending order. Subtracting from the last one would not do, because the IDs of
    /// generated triggers have wide gaps.
    private var recentIDs: [Int64]
    /// The last ID of the last poll, if that poll has not reached the end of the table.
    private var unfinishedAt: Int64?
    private var lastScanDuration = TimeSpan.zero
    private var nextScanAt = ClusterClock.monotonicNow
    /// When the last scan began. Once a poll reaches the end of the table, the reader has seen all rows that committed before this time.
    private(set) var scannedAt = ClusterClock.monotonicNow

    /// - Parameter highestID: The last ID that the database has assigned, or zero if that is unknown.
    init(highestID: Int64) {
        recentIDs = highestID > 0 ? [highestID] : []
    }

    /// The ID after which the next poll starts.
    var start: Int64 {
        guard ClusterClock.monotonicNow < nextScanAt else { return 0 }
        // The margin covers consecutive IDs that the reader has not seen yet.
        return max(0, (unfinishedAt ?? recentIDs.first ?? 0) - Int64(Self.recentRows))
    }

    /// Records a scan that has just returned.
    mutating func endScan(startedAt: MonotonicTime) {
        let now = ClusterClock.monotonicNow
        let duration = now - startedAt
        // One slow scan does not count, because it has probably waited for a lock or a connection.
        let cost = min(duration, lastScanDuration)
        nextScanAt = now + min(cost * Self.scanPauseFactor, Self.scanPauseMax)
        lastScanDuration = duration
        scannedAt = startedAt
    }

    /// - Parameter ids: The rows that a poll has returned, in ascending order.
    mutating func advance(past ids: [Int64], hasReachedEnd: Bool) {
        let highestID = recentIDs.last ?? 0
        recentIDs += ids.drop { $0 <= highestID }
        recentIDs.removeFirst(max(0, recentIDs.count - Self.recentRows))
        unfinishedAt = hasReachedEnd ? nil : ids.last
    }
}
