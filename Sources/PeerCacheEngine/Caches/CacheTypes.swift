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

    /// The application's `version` of the cache, with `.build` resolved.
    package var version: String?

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
        return max(1, UInt32(truncatingIfNeeded: id))
    }

    /// A hash of everything that decides whether two processes can share values.
    package var id: UInt64 {
        let hash = publicHash("\(key)\u{0}\(value)\u{0}\(codec)")
        return version.map { publicHash($0, seed: hash) } ?? hash
    }
}
