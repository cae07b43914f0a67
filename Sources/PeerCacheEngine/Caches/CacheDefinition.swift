/// The configuration from which the engine creates an `UntypedCache`.
package struct CacheDefinition {
    package let name: String
    package let options: any CacheSettings
    package let types: CacheTypes
    package let secret: HashSecret
    package let metrics: CacheMetrics
    package var index = CacheIndex(0)
    package var loader: ErasedLoader?
    /// If the registration is invalid, every operation throws this error.
    package var failure: (any Error)?
    package var votes: (any Votes)?
    package var backingStore: (any BackingStore)?
    package var observers: [any WriteObserver] = []
    /// Whether a write in another region may take up to ``CacheSettings/sourceLag`` to reach this region's data source.
    package var hasLaggingSource = false

    package init(name: String, options: any CacheSettings, types: CacheTypes, secret: HashSecret, metrics: CacheMetrics) {
        self.name = name
        self.options = options
        self.types = types
        self.secret = secret
        self.metrics = metrics
    }
}

/// The cache options that lower-level modules need. `CacheOptions` in the `PeerCache` module implements and documents them.
package protocol CacheSettings: Sendable {
    var ttl: Duration? { get }
    var ttlJitter: Double { get }
    var copies: Int { get }
    var ackedBy: Int { get }
    var quorumSizes: QuorumSizes? { get }
    var effectiveNearFor: Duration { get }
    var nearSampling: Int { get }
    var sharesObjects: Bool { get }
    var loadTimeout: Duration { get }
    var refreshAt: Double? { get }
    var staleFor: Duration { get }
    var staleWindowTicks: UInt32 { get }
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
}

/// Describes a cache's key type, value type and codec. All registrations of a cache must agree on them.
package struct CacheTypes: Hashable, Sendable, CustomStringConvertible {
    package var key: String
    package var value: String
    package var codec: String
    /// Whether values carry a source version.
    package var isVersioned: Bool
    /// The identities of the Swift types. They are only meaningful within this process.
    package var local: [ObjectIdentifier]
    /// Whether values are class instances, or collections of them. See ``ValueType``.
    package var hasObjects = false

    package var description: String { "\(key) to \(value) by \(codec)" }

    /// The fingerprint that other peers announced, if only they have registered the cache. Otherwise it is `nil`.
    private var hostedFingerprint: UInt32?
    /// The options that other peers announced for a hosted cache. They are kept here because a change also requires a new registration.
    package private(set) var hostOptions: HostOptions?

    package init(key: String, value: String, codec: String, isVersioned: Bool, local: [ObjectIdentifier]) {
        self.key = key
        self.value = value
        self.codec = codec
        self.isVersioned = isVersioned
        self.local = local
    }

    /// The types of a cache that treats its keys and values as plain bytes.
    package static let untyped = CacheTypes(key: "bytes", value: "bytes", codec: "none", isVersioned: false, local: [])

    /// Returns the types of a *hosted* cache, which is a cache that other peers have registered but this peer has not.
    package static func hosted(fingerprint: UInt32, isVersioned: Bool, options: HostOptions? = nil) -> CacheTypes {
        var types = CacheTypes(key: "bytes", value: "bytes", codec: "of other peers", isVersioned: isVersioned, local: [])
        types.hostedFingerprint = fingerprint
        types.hostOptions = options
        return types
    }

    package var isHosted: Bool { hostedFingerprint != nil }

    /// Returns whether a registration with these types takes the place of an existing registration that has the types `others`.
    package func replaces(_ others: CacheTypes) -> Bool {
        // An announcement without options comes from an older peer, and must not erase the options that a newer peer has announced.
        if isHosted {
            let hasNewOptions = hostOptions != nil && hostOptions != others.hostOptions
            return others.isHosted && (!hasSameEncoding(as: others) || hasNewOptions)
        }
        guard self != .untyped else { return false }
        return others == .untyped || others.isHosted
    }

    /// Returns whether both caches store their keys and values in the same format.
    package func hasSameEncoding(as others: CacheTypes) -> Bool {
        fingerprint == others.fingerprint && isVersioned == others.isVersioned
    }

    /// A hash of the types, which peers compare to detect a mismatch. It is 0 for an untyped cache, which disables the check.
    package var fingerprint: UInt32 {
        if let hostedFingerprint {
            return hostedFingerprint
        }
        if self == .untyped {
            return 0
        }
        let hash = publicHash("\(key)\u{0}\(value)\u{0}\(codec)")
        return max(1, UInt32(truncatingIfNeeded: hash))
    }
}
