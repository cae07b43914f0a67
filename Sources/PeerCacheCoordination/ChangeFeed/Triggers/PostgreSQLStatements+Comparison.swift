/// The SQL with which a trigger's function finds out whether an update has changed anything that matters to its rule.
///
/// It compares bytes, because types such as `json` have no equality operator. A trigger's condition cannot do this job. If it named a
/// column, PostgreSQL would refuse to drop that column or to change its type. If it named a whole row, PostgreSQL would read all its
/// large values and compute its virtual columns, whose errors would fail the update.
extension PostgreSQLStatements {
    /// PostgreSQL normally keeps values below this size in their row.
    private static let smallValueBytes = 2_000
    private static let wholeRowsAreEqual = "pg_catalog.record_image_eq(OLD, NEW)"

    /// Returns an expression for the migration, which yields the text of the comparison.
    ///
    /// Comparing whole rows reads their large values, so a rule that watches all columns first looks for a change among the small ones.
    func comparisonText(for rule: ChangeFeed.Rule) -> String {
        guard rule.watchedColumns == nil else { return literal(compareColumns(of: rule, in: "OLD", "NEW")) }
        let smallValue = "CASE WHEN pg_catalog.int4lt(pg_catalog.pg_column_size(%1$s.%2$I), \(Self.smallValueBytes)) THEN %1$s.%2$I END"
        func smallValues(of row: String) -> String {
            "string_agg(format(CASE WHEN attlen > 0 THEN '%s.%I' ELSE '\(smallValue)' END, '\(row)', attname), ', ' ORDER BY attnum)"
        }
        // A name with a dollar sign could end the function's body.
        return """
            (
                SELECT format(
                    'pg_catalog.record_image_eq(ROW(%s), ROW(%s)) AND \(Self.wholeRowsAreEqual)',
                    \(smallValues(of: "OLD")), \(smallValues(of: "NEW"))
                )
                FROM pg_attribute
                WHERE attrelid = \(literal(table(of: rule)))::regclass AND attnum > 0 AND NOT attisdropped AND strpos(attname, '$') = 0
            )
            """
    }

    /// Returns a statement that sets `are_equal` after the comparison has failed, because a column is gone or has another type.
    func retryComparison(for rule: ChangeFeed.Rule) -> String {
        guard rule.watchedColumns != nil else { return "are_equal := \(Self.wholeRowsAreEqual)" }
        return "EXECUTE \(literal("SELECT \(compareColumns(of: rule, in: "($1)", "($2)"))")) INTO are_equal USING OLD, NEW"
    }

    private func compareColumns(of rule: ChangeFeed.Rule, in rows: String...) -> String {
        let images = rows.map { row in rule.columns.map { "\(row).\(identifier($0))" }.joined(separator: ", ") }
        return "pg_catalog.record_image_eq(\(images.map { "ROW(\($0))" }.joined(separator: ", ")))"
    }
}
