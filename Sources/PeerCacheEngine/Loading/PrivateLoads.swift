/// Caches the results of the private (unshared, unstored) loads that one call of a batch loader causes. See ``NestedBatchRead``.
///
/// Without this cache, a loader that reads each key's parent separately would load all ancestors again for every key. The results are never
/// too old to reuse, because only that one loader call sees them, and its leases were taken before any private load began.
package final class PrivateLoads: Sendable {
    /// During a private load, passes these results down to the nested call of the batch loader, which can reuse them.
    @TaskLocal package static var joining: PrivateLoads?

    private static let countMax = 4_096
    private let outcomes = Lock<[[UInt8]: ReadOutcome]>([:])

    package func outcome(of key: [UInt8]) -> ReadOutcome? { outcomes.withLock { $0[key] } }

    func remember(_ outcome: ReadOutcome, of key: [UInt8]) {
        outcomes.withLock { if $0.count < Self.countMax { $0[key] = outcome } }
    }

    package init() {}
}
