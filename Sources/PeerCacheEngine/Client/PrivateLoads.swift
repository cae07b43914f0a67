/// Remembers the results of private loads for the duration of one batch loader call. ``NestedBatchRead`` explains private loads.
///
/// Without it, a loader that reads each key's parent separately would reload all ancestors for every key. Reusing a result is safe, because
/// only this one loader call sees it. The call took its leases before any private load began, so the result is never too old.
package final class PrivateLoads: Sendable {
    /// The outer loader call's results. It is set during a private load, so that the nested call of the batch loader can reuse them.
    @TaskLocal package static var joining: PrivateLoads?

    private static let countMax = 4_096
    private let outcomes = Lock<[[UInt8]: ReadOutcome]>([:])

    package func outcome(of key: [UInt8]) -> ReadOutcome? {
        outcomes.withLock { $0[key] }
    }

    func remember(_ outcome: ReadOutcome, of key: [UInt8]) {
        outcomes.withLock { outcomes in
            if outcomes.count < Self.countMax {
                outcomes[key] = outcome
            }
        }
    }

    package init() {}
}
