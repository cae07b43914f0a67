internal import PeerCache
internal import PeerCacheEngine

/// The plug-in that reports the metrics of a peer's change feeds.
final class FeedPlugin: Plugin, MetricSource {
    let feeds = NamedStates<FeedMonitor>()

    var metrics: [PluginMetric] {
        func metric(_ name: String, _ help: String, _ read: (ChangeFeed.Status) -> Int) -> PluginMetric {
            feeds.metric(name, help, label: "feed") { UInt64(clamping: read($0.status)) }
        }
        return [
            metric("feed_running", "1 if this process holds the feed's lease") { $0.isHolder ? 1 : 0 },
            metric("feed_lag_seconds", "Time since the feed had acknowledged every valid row") { Int($0.lag.components.seconds) },
            metric("feed_rejected_rows", "Rows in the table that are malformed or name an unknown cache", \.rejectedRows),
            metric("feed_trigger_problems", "Problems that the last check of the triggers found", \.triggerProblems.count),
            metric("feed_database_mismatch", "1 if the holder reads another database") { $0.hasDatabaseMismatch ? 1 : 0 },
            metric("feed_trigger_errors_total", "Rows that cleared a cache because their trigger failed", \.triggerErrors),
            metric("feed_acknowledged_rows_total", "Rows that were invalidated and acknowledged", \.acknowledgedRows),
            metric("feed_unconfirmed_rows_total", "Attempts to invalidate a row that were not confirmed", \.unconfirmedRows),
            metric("feed_database_failures_total", "Queries that threw, timed out or returned wrong rows", \.databaseFailures),
        ]
    }
}
