import Foundation
import PeerCacheHistories

/// Prints each failed history as it ends, and adds up the rest.
struct Summary {
    private static let printedViolationsMax = 3

    private(set) var failedSeeds: [UInt64] = []
    private var historyCount = 0
    private var simulatedTime = Duration.zero
    /// Combines the digests of all histories, in any order. A change that keeps it has changed nothing that these histories can see.
    private var digest: UInt64 = 0
    private var quietLatencies: [String: HistoryReport.Latency] = [:]
    private var faultLatencies: [String: HistoryReport.Latency] = [:]
    private let start = ContinuousClock.now

    mutating func add(_ result: Result<HistoryReport, ChildProcess.Failure>, of scenario: Scenario) {
        historyCount += 1
        switch result {
        case .failure(let failure):
            reportFailure(of: scenario, ["\(failure)"])
        case .success(let report):
            add(report)
            if !report.violations.isEmpty {
                let violations = report.violations.prefix(Self.printedViolationsMax)
                reportFailure(of: scenario, report.episodes + violations + ["\(report.violations.count) violations in all"])
            }
        }
    }

    private mutating func add(_ report: HistoryReport) {
        simulatedTime += report.simulatedTime
        digest ^= report.digest
        for (operation, latency) in report.quietLatencies {
            quietLatencies[operation, default: .init()].add(latency)
        }
        for (operation, latency) in report.faultLatencies {
            faultLatencies[operation, default: .init()].add(latency)
        }
    }

    private mutating func reportFailure(of scenario: Scenario, _ lines: [String]) {
        failedSeeds.append(scenario.seed)
        let text = (["FAILED \(scenario)"] + lines).joined(separator: "\n    ")
        // Write without a buffer, so that a long run shows its failures at once.
        FileHandle.standardOutput.write(Data((text + "\n").utf8))
    }

    func printTotals() {
        let realSeconds = (ContinuousClock.now - start).components.seconds
        print("\(historyCount) histories, \(simulatedTime.components.seconds) s simulated in \(realSeconds) s, digest \(digest)")
        if failedSeeds.isEmpty {
            print("No guarantee was broken.")
        } else {
            print("\(failedSeeds.count) failed: \(failedSeeds.sorted()). Replay one with the same options and --seed SEED --trace.")
        }
    }

    func printLatencies() {
        print("Operation: calls, mean and longest duration without a fault | the same on healthy instances during a fault")
        for (operation, quiet) in quietLatencies.sorted(by: { $0.key < $1.key }) {
            print("\(operation): \(Self.describe(quiet)) | \(faultLatencies[operation].map(Self.describe) ?? "none")")
        }
    }

    private static func describe(_ latency: HistoryReport.Latency) -> String {
        "\(latency.count), \((latency.total / latency.count).millisecondsText), \(latency.longest.millisecondsText)"
    }
}
