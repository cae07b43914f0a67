/// Describes a cache's key type, value type and codec. All registrations of a cache must agree on them.
package struct CacheTypes: Hashable, Sendable, CustomStringConvertible {
    /// Who has registered the cache on this peer.
    private enum Origin: Hashable {
        /// The application has declared a typed cache.
        case typed
        /// The application has declared a store, whose keys and values are plain bytes.
        case untyped
        /// A Redis port serves a cache that the application has not declared so far.
        case undeclared
        /// Only other peers have registered the cache. Its options are kept here, because a change requires a new registration.
        case hosted(fingerprint: UInt32, HostOptions?)
    }

    package var key: String
    package var value: String
    package var codec: String
    /// Whether values carry a source version.
    package var isVersioned: Bool
    /// The identities of the Swift types. They are only meaningful within this process.
    package var local: [ObjectIdentifier]
    /// The application's `version` of the cache, with `.build` resolved.
    package var version: String?
    /// The definitions of the structures and classes that the value type names.
    package var fields: [TypeFields] = []
    /// A hash of the names of all their properties.
    package var fieldsDigest: UInt64 = 0
    private var origin = Origin.typed

    package var description: String { isUntyped ? "a store" : "\(key) to \(value) by \(codec)" }

    package init(key: String, value: String, codec: String, isVersioned: Bool, local: [ObjectIdentifier]) {
        self.key = key
        self.value = value
        self.codec = codec
        self.isVersioned = isVersioned
        self.local = local
    }

    private init(_ origin: Origin, codec: String = "none", isVersioned: Bool = false) {
        self.init(key: "bytes", value: "bytes", codec: codec, isVersioned: isVersioned, local: [])
        self.origin = origin
    }

    /// The types of a cache that treats its keys and values as plain bytes.
    package static let untyped = CacheTypes(.untyped)

    /// Like ``untyped``, but the registration accepts any existing cache, and gives way to a later declaration.
    package static let undeclared = CacheTypes(.undeclared)

    /// Returns the types of a *hosted* cache, which is a cache that other peers have registered but this peer has not.
    /// - Parameter options: The announced options, or `nil` if no peer has announced the cache.
    package static func hosted(fingerprint: UInt32, isVersioned: Bool, options: HostOptions? = nil) -> CacheTypes {
        CacheTypes(.hosted(fingerprint: fingerprint, options), codec: "of other peers", isVersioned: isVersioned)
    }

    package var isUntyped: Bool { origin == .untyped || origin == .undeclared }

    /// Whether the application has declared the cache on this peer.
    package var isDeclared: Bool { origin == .typed || origin == .untyped }

    package var isHosted: Bool {
        guard case .hosted = origin else { return false }
        return true
    }

    /// The options that other peers have announced for a hosted cache.
    package var hostOptions: HostOptions? {
        guard case .hosted(_, let options) = origin else { return nil }
        return options
    }

    /// Returns whether a registration with these types takes the place of an existing registration that has the types `others`.
    package func replaces(_ others: CacheTypes) -> Bool {
        switch origin {
        case .typed, .untyped:
            !others.isDeclared
        case .undeclared:
            false
        case .hosted(_, let options):
            options != nil && others.isHosted && self != others
        }
    }

    /// A hash of the types, which peers compare to detect a mismatch. It is 0 for an untyped cache, which disables the check.
    package var fingerprint: UInt32 {
        switch origin {
        case .typed:
            max(1, UInt32(truncatingIfNeeded: id))
        case .untyped, .undeclared:
            0
        case .hosted(let fingerprint, _):
            fingerprint
        }
    }

    /// A hash of everything that decides whether two processes can share values.
    package var id: UInt64 {
        let hash = publicHash("\(key)\u{0}\(value)\u{0}\(codec)")
        return version.map { publicHash($0, seed: hash) } ?? hash
    }
}
