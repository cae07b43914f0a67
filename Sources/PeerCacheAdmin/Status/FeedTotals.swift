/// The state of one change feed across the cluster.
struct FeedTotals {
    /// The alert `PeerCacheFeedLagging` has the same threshold.
    private static let lagMax = Duration.seconds(30)

    let name: String
    let hasHolder: Bool
    let lag: Duration
    let rejectedRows: Int
    let triggerProblems: Int
    let triggerErrors: Int
    /// The number of instances that use another database than the holder.
    let mismatchedInstances: Int
    let unconfirmedRows: Int
    let databaseFailures: Int

    var isLagging: Bool { lag > Self.lagMax }
}

extension FeatureTotals {
    var feeds: [FeedTotals] {
        names(with: .feedRunning).map { name in
            FeedTotals(
                name: name,
                hasHolder: feedGauge(.feedRunning, of: name) > 0,
                lag: .seconds(feedGauge(.feedLagSeconds, of: name)),
                rejectedRows: feedGauge(.feedRejected, of: name),
                triggerProblems: maximum(.feedTriggerProblems, of: name),
                triggerErrors: sum(.feedTriggerErrors, of: name) ?? 0,
                mismatchedInstances: sum(.feedDatabaseMismatch, of: name) ?? 0,
                unconfirmedRows: sum(.feedUnconfirmed, of: name) ?? 0,
                databaseFailures: sum(.feedDatabaseFailures, of: name) ?? 0
            )
        }
    }
}
