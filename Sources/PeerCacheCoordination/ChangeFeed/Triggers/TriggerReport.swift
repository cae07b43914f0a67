/// The database's report on the triggers of one rule.
struct TriggerReport: Decodable, Sendable {
    enum Problem: String, Decodable {
        case missingTable
        case missingColumn
        case virtualColumn
        case missingTrigger
        case disabledTrigger
        case hiddenRows

        var message: String {
            switch self {
            case .missingTable:
                "the table does not exist; correct the rule, and run the migration"
            case .missingColumn:
                "a column of the rule does not exist; correct the rule, and run the migration"
            case .virtualColumn:
                "a trigger cannot read a virtual generated column; declare the column as STORED"
            case .missingTrigger:
                "a trigger is missing; run the migration"
            case .disabledTrigger:
                "a trigger is disabled; run the migration"
            case .hiddenRows:
                "row-level security can hide changes from the feed; disable it on peercache_changes and peercache_triggers"
            }
        }
    }

    /// An isolation level of the feed's connection that would disturb the application's transactions.
    enum Isolation: String, Decodable {
        case serializable
        /// The database also lacks the procedure with which the feed avoids that level.
        case serializableWithoutProcedure
    }

    /// The rule's name.
    let name: String
    let problem: Problem?
    /// The column's type, if equal values of it can have different text.
    let ambiguousType: String?
    /// An identifier that changes when the table or a trigger is recreated.
    let version: String
    /// The version for which a feed has last cleared the cache.
    let recordedVersion: String?
    /// The last ID that the rule's triggers can have assigned, if the feed may read it.
    let lastID: Int64?
    /// Whether an earlier release has installed the triggers. Only PostgreSQL reports this.
    let isOutdated: Bool?
    let isolation: Isolation?

    /// It includes the problem, so that the cache is cleared once more if a problem ends without a change of the triggers.
    var versionToRecord: String { "\(version) \(problem?.rawValue ?? "intact")" }
}
