/// The cache options that lower-level modules need. `CacheOptions` in the `PeerCache` module implements and documents them.
package protocol CacheSettings: Sendable {
    var kind: CacheKind { get }
    var ttl: Duration? { get }
    var ttlJitter: Double { get }
    var copies: Int { get }
    var effectiveNearFor: Duration { get }
    var usesReadLeases: Bool { get }
    var nearSampling: Int { get }
    var sharesObjects: Bool { get }
    var loadTimeout: Duration { get }
    var loadsOnOwner: Bool { get }
    var allowsSecondLoads: Bool { get }
    var refreshAt: Double? { get }
    var staleFor: Duration { get }
    var staleWindow: TickSpan { get }
    var softTimeout: Duration? { get }
    var absentFor: Duration { get }
    var effectiveSourceLag: Duration { get }
    var sendsRemovalsToRegions: Bool { get }
    var sendsValuesToRegions: Bool { get }
    var replaces: String? { get }
    var inputNames: [String] { get }
    var auditSchedule: AuditSchedule? { get }
    var keysAreSecret: Bool { get }
}

extension CacheSettings {
    /// The number of replicas, including the owner, that store a write before it returns.
    package var ackedBy: Int { kind.ackedBy(copies: copies) }
    /// The quorum sizes of a strict cache, or `nil` for a primary-backup cache.
    package var quorumSizes: QuorumSizes? { kind.quorumSizes }
}
