package import PeerCacheCore

/// Describes a cache in an `announceCaches` request. The description lets a peer store values for a cache it has not registered.
package struct WireCache: Hashable, Sendable {
    /// The cache's name, in UTF-8.
    package var name: [UInt8]
    /// The fingerprint of the key type, value type and codec. Requests carry the same fingerprint.
    package var type: UInt32
    package var copies: Int
    package var ackedBy: Int
    package var nearFor: TimeToLive
    package var staleFor: TimeToLive
    /// Whether the cache's values begin with a ``SourceVersion``.
    package var isVersioned: Bool
    /// Whether the sender learned of the cache from another peer, instead of registering it.
    package var isRelayed: Bool
    /// The UTF-8 name of the cache that this one replaces, or an empty array if there is none.
    package var replaces: [UInt8]
    /// The UTF-8 names of the caches that this one depends on.
    package var inputs: [[UInt8]] = []
    package var hostOptions: HostOptions
    /// The sender's definitions of the types in the cache's values.
    package var fields: [TypeFields] = []
    /// Whether values may have been stored under the sender's definition of the cache. It is false for a process that only invalidates.
    package var mayHaveValues = true
    /// Whether the cache is a version, or the sender knows a version of it.
    package var hasVersions = false

    /// The sizes of a strict cache, or `nil` for a primary-backup cache.
    package var quorumSizes: QuorumSizes? { hostOptions.kind.quorumSizes }

    package static let inputsMax = 32
    package static let fieldsMax = 64

    package init(
        name: [UInt8],
        type: UInt32,
        copies: Int,
        ackedBy: Int,
        nearFor: TimeToLive,
        staleFor: TimeToLive,
        isVersioned: Bool,
        isRelayed: Bool,
        replaces: [UInt8] = [],
        hostOptions: HostOptions
    ) {
        self.name = name
        self.type = type
        self.copies = copies
        self.ackedBy = ackedBy
        self.nearFor = nearFor
        self.staleFor = staleFor
        self.isVersioned = isVersioned
        self.isRelayed = isRelayed
        self.replaces = replaces
        self.hostOptions = hostOptions
    }
}

/// Identifies how a process defines a type. Two releases differ if they have the same `type` with different `properties`.
package struct TypeFields: Hashable, Sendable {
    /// A hash of the type's name.
    package let type: UInt64
    /// A hash of the names of its stored properties.
    package let properties: UInt64

    package init(type: UInt64, properties: UInt64) {
        self.type = type
        self.properties = properties
    }
}

/// The parts of a reloadable cache's definition that are fixed in a value once it is stored.
package struct ValueFormat: Hashable, Sendable {
    /// A hash of the names of all properties in the value type.
    package let fieldsDigest: UInt64
    /// The cache's `ttl`, or the maximum if it has none.
    package let ttl: TimeToLive

    package init(fieldsDigest: UInt64, ttl: TimeToLive) {
        self.fieldsDigest = fieldsDigest
        self.ttl = ttl
    }
}

/// The options that restrict where and how long a cache's values are stored.
package struct HostOptions: Hashable, Sendable {
    package var kind: CacheKind
    package var bypassesTier: Bool
    package var staysInRegion: Bool
    /// The most bytes that the receiver should store for the cache, or zero if there is no limit.
    package var memoryMax: UInt64
    /// The size of the store for which ``memoryMax`` was chosen, or zero if there is no limit.
    package var storeBytes: UInt64
    /// The cache's `sourceLag`, or zero if the application has not set it.
    package var sourceLag = TimeToLive.zero
    /// Whether calls fail while the tier or too many peers are missing. That is so for a cache-only cache without a loader.
    package var failsClosed = false
    /// The cache's `loadTimeout` if it allows no second loads, and otherwise zero. The owner must then give up before the readers do.
    package var singleLoadTimeout = TimeToLive.zero
    /// Whether readers keep the values in their near caches under read leases.
    package var usesReadLeases = false
    /// The format of the values, or `nil` if the cache is not reloadable or the sender does not announce it.
    package var format: ValueFormat?

    package init(kind: CacheKind, bypassesTier: Bool = false, staysInRegion: Bool = false, memoryMax: UInt64 = 0, storeBytes: UInt64 = 0) {
        self.kind = kind
        self.bypassesTier = bypassesTier
        self.staysInRegion = staysInRegion
        self.memoryMax = memoryMax
        self.storeBytes = storeBytes
    }
}
