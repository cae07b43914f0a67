/// The cache options that lower-level modules need. `CacheOptions` in the `PeerCache` module implements and documents them.
package protocol CacheSettings: Sendable {
    var ttl: Duration? { get }
    var ttlJitter: Double { get }
    var copies: Int { get }
    var ackedBy: Int { get }
    var quorumSizes: QuorumSizes? { get }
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
    var sourceLag: Duration { get }
    var sendsRemovalsToRegions: Bool { get }
    var sendsValuesToRegions: Bool { get }
    var replaces: String? { get }
    var inputNames: [String] { get }
    var auditSchedule: AuditSchedule? { get }
    var keysAreSecret: Bool { get }
    var throwsIfUnreachable: Bool { get }
    var presetKind: CacheKind? { get }
}
