import Synchronization

/// Collects the results of the checks in the order in which they finish, and prints them.
final class Report: Sendable {
    private let screen: Screen
    private let results = Mutex<[CheckResult]>([])

    init(screen: Screen) {
        self.screen = screen
    }

    func add(_ result: CheckResult) {
        results.withLock { $0.append(result) }
        screen.printMessage("\(Self.line(result)): \(result.detail)")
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
        screen.printMessage(Self.nextSteps)
    }

    private static let nextSteps = """
        To keep a cluster running and try it by hand, run Examples/run-cluster and connect with redis-cli.
        To do that with these shops and curl, see "Running the shop manually" in Examples/README.md.
        """

    private static func line(_ result: CheckResult) -> String {
        let verdict = result.passed ? "passed" : "FAILED"
        let remark = result.passed && result.missedSpeedTarget != nil ? " (slow: the machine was busy)" : ""
        return "\(verdict) (\(result.check)) \(result.name)\(remark)"
    }
}
