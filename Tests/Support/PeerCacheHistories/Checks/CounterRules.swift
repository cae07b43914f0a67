/// Checks the results of the increments of one counter: none is lost, and none is applied twice.
package enum CounterRules {
    package struct Increment: Sendable {
        package let call: Call
        /// The new count, or nil if the call did not succeed.
        package let result: Int?

        package init(call: Call, result: Int?) {
            self.call = call
            self.result = result
        }
    }

    private struct Confirmed {
        let call: Call
        let count: Int
    }

    /// Returns a description of each broken guarantee.
    /// - Parameter increments: All increments of the counter, in the order in which they started.
    package static func violations(of increments: [Increment], in history: History) -> [String] {
        let attempts = increments.map(\.call).filter(\.mayHaveTakenEffect)
        let confirmed = increments.compactMap { increment in increment.result.map { Confirmed(call: increment.call, count: $0) } }
        let excessive = confirmed.filter { $0.count > attempts.count || attempts[$0.count - 1].start > $0.call.end }
        let excesses = excessive.map { "A counter reached \($0.count) after fewer increments: \($0.call)" }
        return excesses + periodsWithoutLoss(confirmed, in: history).flatMap(lostIncrements)
    }

    /// Splits the increments at the faults that are allowed to lose a counter, and leaves out the increments during those faults.
    private static func periodsWithoutLoss(_ increments: [Confirmed], in history: History) -> [[Confirmed]] {
        var periods: [[Confirmed]] = []
        for increment in increments where !history.mayLoseData(from: increment.call.start, to: increment.call.end) {
            if let previous = periods.last?.last, !history.mayLoseData(from: previous.call.start, to: increment.call.end) {
                periods[periods.count - 1].append(increment)
            } else {
                periods.append([increment])
            }
        }
        return periods
    }

    /// An increment was lost if two calls return the same count, or if a call returns less than one that had ended before it began.
    private static func lostIncrements(in period: [Confirmed]) -> [String] {
        let ascending = period.sorted { $0.count < $1.count }
        var lastToStart = ascending[0]
        var violations: [String] = []
        for (lower, higher) in zip(ascending, ascending.dropFirst()) {
            if lower.call.start > lastToStart.call.start {
                lastToStart = lower
            }
            if lower.count == higher.count {
                violations.append("Two increments returned \(lower.count): \(lower.call) and \(higher.call)")
            } else if higher.call.end < lastToStart.call.start {
                violations.append("A counter fell from \(higher.count) to \(lastToStart.count): \(higher.call), then \(lastToStart.call)")
            }
        }
        return violations
    }
}
