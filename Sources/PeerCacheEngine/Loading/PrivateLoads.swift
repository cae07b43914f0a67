/// Caches the results of the private loads caused by one call of a batch loader, directly or through nested calls (``NestedBatchRead``).
///
/// Without it, a loader that reads each key's parent separately would load all ancestors again for every key. Reusing a result is safe
/// because it only reaches that one call, whose keys were leased before any of these loads began.
package final class PrivateLoads: Sendable {
    /// Set while a private load enters a batch, so that the nested call of the loader shares its caller's results.
    @TaskLocal package static var joining: PrivateLoads?

    private static let countMax = 4_096
    private let outcomes = Lock<[[UInt8]: ReadOutcome]>([:])

    package func outcome(of key: [UInt8]) -> ReadOutcome? { outcomes.withLock { $0[key] } }

    func remember(_ outcome: ReadOutcome, of key: [UInt8]) {
        outcomes.withLock { if $0.count < Self.countMax { $0[key] = outcome } }
    }

    package init() {}
}
