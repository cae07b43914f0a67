internal import PeerCache
internal import PeerCacheEngine

/// Checks a feed's triggers while its ``FeedReader`` runs, and clears the caches that may have missed changes.
///
/// A cache is cleared at every check while one of its rules has a problem, and once after its triggers have changed. The database stores
/// the last version of the triggers, so a new holder notices earlier changes, and does not clear the caches without a reason.
///
/// A standby also clears a cache at every check if one of its rules has an ambiguous type. The holder may lack that rule, and would then
/// apply its rows as exact keys and delete them before the standby sees them.
final class TriggerChecker: Sendable {
    private typealias Finding = (rule: ChangeFeed.Rule, report: TriggerReport)

    private static let unchecked =
        "the triggers could not be checked; check the database, the migration and the privileges of the feed's role"
    private static let serializable =
        "the feed's connection is SERIALIZABLE, so its polls can abort other transactions; run the migration"

    private let peer: CachePeer
    private let database: FeedDatabase
    private let table: FeedTable
    private let scope: FeedScope
    /// The targets whose text may not match the application's, with the reason.
    private let ambiguities: Lock<[FeedBatch.Target: String]>
    private var monitor: FeedMonitor { table.monitor }

    init(peer: CachePeer, database: FeedDatabase, table: FeedTable, scope: FeedScope) {
        self.peer = peer
        self.database = database
        self.table = table
        self.scope = scope
        let unknown = database.statements.rules.map { ($0.target, "the type of \($0.summary) could not be checked yet") }
        ambiguities = Lock(Dictionary(unknown) { first, _ in first })
    }

    /// Returns why a row's text may differ from the key or tag that it stands for, or nil if it cannot.
    func ambiguity(of target: FeedBatch.Target) -> String? {
        ambiguities.withLock { $0[target] }
    }

    /// Learns the columns' types before the first poll. Returns the last ID that the database has assigned, if that is known.
    func prepare() async throws -> Int64? {
        let reports = try await inspect()?.map(\.report) ?? []
        if reports.contains(where: { $0.isOutdated == true }) {
            monitor.foundOutdatedTriggers()
        }
        return reports.compactMap(\.lastID).min()
    }

    /// Runs until the task is cancelled.
    func keepChecking() async throws {
        defer { monitor.triggerProblems.withLock { $0 = [] } }
        while true {
            let problems = try await check()
            monitor.checkedTriggers(problems: problems)
            try await ClusterClock.sleep(for: table.options.checkInterval)
        }
    }

    /// Returns the problems. A failed check clears nothing, because the caches matter most during an outage of the database.
    private func check() async throws -> [String] {
        guard let findings = try await inspect() else { return [Self.unchecked] }
        var problems: [String] = []
        if findings.first?.report.isolation == .serializableWithoutProcedure {
            problems.append(Self.serializable)
        }
        for (rule, report) in findings where scope.includes(cache: rule.target.cache) {
            let mayLoseRows = scope != .holder && report.ambiguousType != nil
            // The standby's own version makes the next holder that has the rule clear the cache once more.
            let version = mayLoseRows ? "\(report.versionToRecord) standby" : report.versionToRecord
            // A rule for an unknown cache records no version, so it is reported at every check.
            let hasChanged = version != report.recordedVersion
            guard hasChanged || mayLoseRows || report.problem != nil else { continue }
            let group: FeedBatch.Group
            do {
                group = try FeedBatch.group(clearing: rule.target.cache, peer: peer)
            } catch {
                problems.append("\(rule.summary): \(error.rawValue)")
                continue
            }
            if let problem = report.problem {
                problems.append("\(rule.summary): \(problem.message)")
            }
            let isCleared = await !group.invalidate(on: peer, reportingTo: monitor).isEmpty
            guard isCleared, hasChanged, report.problem != .hiddenRows else { continue }
            monitor.clearedForNewTriggers(cache: rule.target.cache)
            _ = try await table.query("recording the triggers", onTimeout: reportUnchecked) { [database] in
                try await database.record(version: version, of: rule)
            }
        }
        return problems
    }

    /// No further check runs while the feed waits for a hung query.
    private func reportUnchecked() {
        monitor.checkedTriggers(problems: [Self.unchecked])
    }

    /// Returns nil if the query fails.
    private func inspect() async throws -> [Finding]? {
        let findings = try await table.query("checking the triggers", onTimeout: reportUnchecked) { [database] in
            try await database.inspectTriggers()
        }
        guard let findings else { return nil }
        var found: [FeedBatch.Target: String] = [:]
        for (rule, report) in findings {
            guard let type = report.ambiguousType else { continue }
            found[rule.target] = "equal values of \(rule.summary) (\(type)) can have different text; use an integer, UUID or text column"
        }
        ambiguities.withLock { $0 = found }
        return findings
    }
}
