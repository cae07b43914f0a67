internal import Foundation

/// Runs the library's statements through the application's closure, and decodes their results.
struct FeedDatabase: Sendable {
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
    let execute: @Sendable (String) async throws -> [String]

    func rows(after start: Int64, limit: Int) async throws -> [ChangeFeed.Row] {
        let rows = try await query(statements.fetch(after: start, limit: limit), as: StoredRow.self)
        return rows.map { ChangeFeed.Row(id: $0.id, cache: $0.cache, kind: $0.kind, value: $0.value) }
    }

    func delete(_ ids: [Int64]) async throws {
        _ = try await execute(statements.delete(ids))
    }

    /// Returns each rule with its report.
    func inspectTriggers() async throws -> [(rule: ChangeFeed.Rule, report: TriggerReport)] {
        let reports = try await query(statements.inspection, as: TriggerReport.self)
        return try statements.rules.map { rule in
            let name = rule.name
            guard let report = reports.first(where: { $0.name == name }) else { throw UnexpectedResultError() }
            return (rule, report)
        }
    }

    func record(_ report: TriggerReport) async throws {
        _ = try await execute(statements.record(report))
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
