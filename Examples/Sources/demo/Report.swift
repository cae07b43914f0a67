import Synchronization

/// The result of one check as it appears in the report and in the JSON output.
struct CheckResult: Encodable, Sendable {
    /// The letter that identifies the check.
    var check: String
    var name: String
    var passed: Bool
    /// A human-readable summary of the measurements, or the reason why the check could not run.
    var detail: String
    /// The measurements in machine-readable form. Each name includes its unit, if there is one.
    var figures: [String: Double]
}

/// Collects the results of the checks in the order in which they finish, and prints them.
final class Report: Sendable {
    private let screen: Screen
    private let results = Mutex<[CheckResult]>([])

    init(screen: Screen) {
        self.screen = screen
    }

    func add(_ result: CheckResult) {
        results.withLock { $0.append(result) }
        screen.printMessage(Self.line(result))
    }

    /// Marks every check that has no result as failed.
    func complete(_ checks: [any Check], reason: String) {
        let finished = Set(results.withLock { $0.map(\.check) })
        for check in checks where !finished.contains(check.letter) {
            add(CheckResult(check: check.letter, name: check.name, passed: false, detail: reason, figures: [:]))
        }
    }

    var hasFailures: Bool { results.withLock { $0.contains { !$0.passed } } }

    /// Prints one JSON object per check.
    func printJSON() {
        for result in results.withLock({ $0 }) {
            screen.print(object: result)
        }
    }

    func printSummary() {
        let results = results.withLock { $0 }
        let passed = results.count { $0.passed }
        screen.printMessage("")
        screen.printMessage("Summary: \(passed) of \(results.count) checks passed")
        for result in results {
            screen.printMessage(Self.line(result))
        }
        screen.printMessage("")
        screen.printMessage(Self.failedColumnNote)
    }

    /// Explains why the table can show failed requests even though every check passes.
    private static let failedColumnNote = """
        The table's "failed" column counts background requests, not checks, so it can be above zero when every check passes.
        Checks (d), (e) and (f) fail if a background request fails on an instance that stays up. The others count only their own requests.
        Background failures are expected in (g), for uncached products, and in (h), for requests to the paused instance.
        """

    private static func line(_ result: CheckResult) -> String {
        let verdict = result.passed ? "passed" : "FAILED"
        return "\(verdict) (\(result.check)) \(result.name): \(result.detail)"
    }
}
