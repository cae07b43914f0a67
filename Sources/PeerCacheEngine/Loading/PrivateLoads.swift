/// Caches the results of the private (unshared, unstored) loads that one call of a batch loader causes. See ``NestedBatchRead``.
///
/// Without this cache, a loader that reads each key's parent separately would load all ancestors again for every key. Reuse is safe because
/// a result only reaches that one call of the loader, whose keys were leased before any of the private loads began.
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
