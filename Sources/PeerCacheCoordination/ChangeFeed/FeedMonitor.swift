internal import PeerCacheEngine

/// Counts and logs what one change feed does in this process. Each kind of problem is logged at most once a minute.
final class FeedMonitor: Sendable {
    private enum Topic: Hashable {
        case database
        case unconfirmed
        case rejected(FeedBatch.Rejection)
        case trigger(problem: String)
        case cleared(FeedBatch.Target)
        case triggerError(cache: String)
        case databaseMismatch
    }

    let role = FeedRole()
    /// The backlog of the running ``FeedReader``, if there is one.
    let backlog = Lock<FeedBacklog?>(nil)
    /// The result of the running ``TriggerChecker``'s last check.
    let triggerProblems = Lock<[String]>([])
    private let databaseMismatch = Lock<String?>(nil)
    private let name: String
    private let logger: Logger
    private let totals: Lock<ChangeFeed.Status>
    private let throttle = LogThrottle<Topic>(interval: .seconds(60))

    init(name: String, logger: Logger) {
        self.name = name
        self.logger = logger
        totals = Lock(ChangeFeed.Status(name: name))
    }

    var status: ChangeFeed.Status {
        var status = totals.withLock { $0 }
        status.isHolder = role.isHolder
        status.triggerProblems = triggerProblems.withLock { $0 }
        if let mismatch = databaseMismatch.withLock({ $0 }) {
            status.hasDatabaseMismatch = true
            status.triggerProblems.append(mismatch)
        }
        if let backlog = backlog.withLock({ $0 }) {
            status.lag = backlog.lag.duration
            status.rejectedRows = backlog.rejectedCount
        }
        return status
    }

    func acknowledged(rowCount: Int) {
        totals.withLock { $0.acknowledgedRows += rowCount }
    }

    func databaseFailed(_ reason: @autoclosure () -> String) {
        totals.withLock { $0.databaseFailures += 1 }
        warn(.database, "Change feed query failed; retrying", [.reason: reason()])
    }

    func unconfirmed(rowCount: Int, cache: String, error: any Error) {
        guard !Task.isCancelled else { return }
        totals.withLock { $0.unconfirmedRows += rowCount }
        warn(.unconfirmed, "Change feed could not confirm an invalidation; retrying", [.cache: cache, .error: "\(error)"])
    }

    /// The log omits the row's value, because a key can be a secret.
    func rejected(_ row: ChangeFeed.Row, because rejection: FeedBatch.Rejection) {
        warn(
            .rejected(rejection),
            "Change feed rejected a row, which stays in the table; correct it, or delete it from `peercache_changes`",
            [.cache: "\(KeyText(Array(row.cache.utf8), isSecret: false))", .reason: "row \(row.id): \(rejection.rawValue)"]
        )
    }

    func checkedTriggers(problems: [String]) {
        triggerProblems.withLock { $0 = problems }
        for problem in problems {
            warn(.trigger(problem: problem), "Change feed may miss changes; correct its rules or triggers", [.reason: problem])
        }
    }

    /// Counts and logs a row if its trigger has recorded it because of an error.
    func reportTriggerError(in row: ChangeFeed.Row) {
        let prefix = ChangeFeed.Row.triggerErrorPrefix
        guard row.kind == FeedBatch.Kind.all.rawValue, let value = row.value, value.hasPrefix(prefix) else { return }
        totals.withLock { $0.triggerErrors += 1 }
        let code = KeyText(Array(value.utf8.dropFirst(prefix.utf8.count)), isSecret: false)
        warn(
            .triggerError(cache: row.cache),
            "Change feed clears a whole cache, because a trigger could not read its column; correct the rule or the column",
            [.cache: row.cache, .reason: "SQLSTATE \(code)"]
        )
    }

    /// - Parameter mismatch: The problem, or nil unless the holder is known to read another database.
    func comparedDatabases(mismatch: String?) {
        databaseMismatch.withLock { $0 = mismatch }
        guard let mismatch else { return }
        warn(.databaseMismatch, "Change feed reads different databases on different instances", [.reason: mismatch])
    }

    func readsBesideHolder(caches: Set<String>) {
        let names = caches.sorted().joined(separator: ", ")
        let metadata: Logger.Metadata = [LogKey.name.rawValue: "\(name)", LogKey.cache.rawValue: "\(names)"]
        logger.info("Change feed also runs on this instance, because its holder may not cover these caches", metadata: metadata)
    }

    func foundOutdatedTriggers() {
        logger.notice(
            "Change feed has triggers of an earlier release, which change `lastval()` and record unchanged rows; run the migration again",
            metadata: [LogKey.name.rawValue: "\(name)"]
        )
    }

    func clearedForNewTriggers(cache: String) {
        let metadata: Logger.Metadata = [LogKey.name.rawValue: "\(name)", LogKey.cache.rawValue: "\(cache)"]
        logger.info("Change feed cleared a cache, because its table or triggers are new or have changed", metadata: metadata)
    }

    func clearsCache(insteadOf target: FeedBatch.Target, because reason: String) {
        warn(.cleared(target), "Change feed clears a whole cache instead of single keys or tags", [.cache: target.cache, .reason: reason])
    }

    private func warn(_ topic: Topic, _ message: Logger.Message, _ details: @autoclosure () -> [LogKey: String]) {
        guard throttle.admits(topic) else { return }
        var metadata: Logger.Metadata = [LogKey.name.rawValue: "\(name)"]
        for (key, value) in details() {
            metadata[key.rawValue] = "\(value)"
        }
        logger.warning(message, metadata: metadata)
    }
}
