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

    /// Returns a description of each broken guarantee.
    package static func violations(of increments: [Increment], in history: History) -> [String] {
        let confirmed = increments.compactMap { increment in increment.result.map { (call: increment.call, count: $0) } }
        var violations: [String] = []
        for (index, later) in confirmed.enumerated() {
            let attempts = increments.count { $0.call.start < later.call.end && $0.call.mayHaveTakenEffect }
            if later.count > attempts {
                violations.append("A counter reached \(later.count) after only \(attempts) increments: \(later.call)")
            }
            let lost = confirmed[..<index].last { earlier in
                let isOvertaken = earlier.call.end < later.call.start && earlier.count > later.count
                guard earlier.count == later.count || isOvertaken else { return false }
                return !history.mayLoseData(from: earlier.call.start, to: max(earlier.call.end, later.call.end))
            }
            if let lost {
                violations.append("An increment returned \(later.count): \(later.call). Another returned \(lost.count): \(lost.call)")
            }
        }
        return violations
    }
}
