// This file diagnoses the change feeds. A feed that does not work leaves stale values in a cluster that is otherwise healthy.

extension ClusterStatus {
    var feedFindings: [Finding] {
        let features = FeatureTotals(self)
        var findings: [Finding] = []
        for feed in features.feeds {
            if feed.isLagging {
                findings.append(lag(of: feed))
            }
            if feed.rejectedRows > 0 {
                findings.append(rejectedRows(of: feed))
            }
            // A mismatch also counts as a trigger problem.
            if feed.mismatchedInstances > 0 {
                findings.append(databaseMismatch(of: feed))
            } else if feed.triggerProblems > 0 {
                findings.append(triggerProblems(of: feed))
            }
            if feed.triggerErrors > 0 {
                findings.append(triggerErrors(of: feed))
            }
            if !feed.hasHolder, !feed.isLagging, features.missingMembers.isEmpty {
                findings.append(missingHolder(of: feed))
            }
        }
        return findings
    }

    private func lag(of feed: FeedTotals) -> Finding {
        let remedy =
            if feed.databaseFailures > 0 {
                "Its queries are failing. Check the database and the peers' logs."
            } else if feed.unconfirmedRows > 0 {
                "Its invalidations are not confirmed. Check the peers and the tier."
            } else {
                "Check for bulk updates and slow queries."
            }
        return .wrong(
            title: "Change feed \(feed.name) is lagging",
            detail: "It last caught up \(NumberFormat.span(feed.lag)) ago, so cached values may be stale.",
            remedy: remedy
        )
    }

    private func rejectedRows(of feed: FeedTotals) -> Finding {
        .wrong(
            title: "Change feed \(feed.name) rejects \(NumberFormat.count(feed.rejectedRows, "row", "rows"))",
            detail: "A row stays in the table if it is malformed, or if the holder has not registered its cache.",
            remedy: "Unless a deploy is adding that cache, correct the trigger and delete the rows. The holder's log has details."
        )
    }

    private func triggerProblems(of feed: FeedTotals) -> Finding {
        .wrong(
            title: "Change feed \(feed.name) has \(NumberFormat.count(feed.triggerProblems, "trigger problem", "trigger problems"))",
            detail: "It may miss changes. It clears a cache at every check while one of its triggers does not work.",
            remedy: "The peers' logs name each problem. Running the feed's migration again repairs missing and disabled triggers."
        )
    }

    private func triggerErrors(of feed: FeedTotals) -> Finding {
        .wrong(
            title: "Change feed \(feed.name) clears caches because a trigger fails",
            detail:
                "In the last minute, a trigger could not read its column in \(NumberFormat.count(feed.triggerErrors, "write", "writes")).",
            remedy: "The peers' logs name the cache and the error. If a column was renamed or dropped, correct its rule."
        )
    }

    private func databaseMismatch(of feed: FeedTotals) -> Finding {
        .wrong(
            title: "Change feed \(feed.name) reads different databases",
            detail: "The database of \(NumberFormat.count(feed.mismatchedInstances, "instance", "instances")) differs from the holder's.",
            remedy: "Give all instances the same database, or give each database its own cluster. Their logs name both databases."
        )
    }

    private func missingHolder(of feed: FeedTotals) -> Finding {
        .moving(
            title: "No member runs change feed \(feed.name)",
            detail: "Changes wait in the database until an instance takes over.",
            remedy: "Nothing to do if an observer runs it, or if this ends within a minute. Otherwise, add the feed to `services`."
        )
    }
}
