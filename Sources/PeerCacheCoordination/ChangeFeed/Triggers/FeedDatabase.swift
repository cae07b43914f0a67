internal import Foundation
internal import PeerCacheEngine

/// Runs the library's statements through the application's closure, and decodes their results.
final class FeedDatabase: Sendable {
    private struct StoredRow: Decodable {
        let id: Int64
        let cache: String
        let kind: String
        let value: String?
    }

    /// The message omits the text, because a key can be a secret.
    private struct UnexpectedResultError: Error, CustomStringConvertible {
        let description = "an unexpected result; the closure must return the unchanged text in the column `value` of every row"
    }

    let statements: any FeedStatements
    private let execute: @Sendable (String) async throws -> [String]
    /// The result of the last inspection.
    private let isolation = Lock<TriggerReport.Isolation?>(nil)

    init(statements: any FeedStatements, execute: @escaping @Sendable (String) async throws -> [String]) {
        self.statements = statements
        self.execute = execute
    }

    /// A serializable read of the table of changes conflicts with the triggers' inserts, and can abort the application's transactions.
    private var needsReadCommitted: Bool { isolation.withLock { $0 == .serializable } }

    func rows(after start: Int64, limit: Int) async throws -> [ChangeFeed.Row] {
        let rows = try await readChanges(statements.fetch(after: start, limit: limit, skipping: 0))
        return rows.map { ChangeFeed.Row(id: $0.id, cache: $0.cache, kind: $0.kind, value: $0.value) }
    }

    func hasRows(after start: Int64, moreThan count: Int64) async throws -> Bool {
        try await !readChanges(statements.fetch(after: start, limit: 1, skipping: count)).isEmpty
    }

    func delete(_ ids: [Int64]) async throws {
        let statement = statements.delete(ids)
        _ = try await execute(needsReadCommitted ? statements.readCommitted("\(statement) RETURNING NULL AS value") : statement)
    }

    func identity() async throws -> String {
        guard let identity = try await query(statements.identity, as: String.self).first else { throw UnexpectedResultError() }
        return identity
    }

    /// Returns each rule with its report.
    func inspectTriggers() async throws -> [(rule: ChangeFeed.Rule, report: TriggerReport)] {
        let reports = try await query(statements.inspection, as: TriggerReport.self)
        isolation.withLock { $0 = reports.first?.isolation }
        return try statements.rules.map { rule in
            let name = rule.name
            guard let report = reports.first(where: { $0.name == name }) else { throw UnexpectedResultError() }
            return (rule, report)
        }
    }

    func record(version: String, of rule: ChangeFeed.Rule) async throws {
        _ = try await execute(statements.record(version: version, of: rule))
    }

    private func readChanges(_ statement: String) async throws -> [StoredRow] {
        try await query(needsReadCommitted ? statements.readCommitted(statement) : statement, as: StoredRow.self)
    }

    private func query<Element: Decodable>(_ statement: String, as type: Element.Type) async throws -> [Element] {
        let objects = try await execute(statement)
        let array = "[\(objects.joined(separator: ","))]"
        do {
            return try JSONDecoder().decode([Element].self, from: Data(array.utf8))
        } catch {
            throw UnexpectedResultError()
        }
    }
}
