internal import PeerCacheEngine

extension CacheOptions {
    /// The version of a cache's values: a number, a string, or ``build``. Versions are only compared for equality.
    public struct Version: Hashable, Sendable, ExpressibleByIntegerLiteral, ExpressibleByStringLiteral, CustomStringConvertible {
        private enum Kind: Hashable {
            case named(String)
            case build
        }

        /// Follows the executable, so every new build starts with an empty cache, and a restart of the same build stays warm. If
        /// ``CachePeerConfiguration/release`` is set, it follows that instead.
        public static let build = Version(kind: .build)

        private let kind: Kind

        private init(kind: Kind) {
            self.kind = kind
        }

        /// Creates a version from any text, such as the name of your latest database migration.
        public init(_ name: String) {
            kind = .named(name)
        }

        /// Creates a version from a number. It is the same version as the number's digits.
        public init(integerLiteral number: Int) {
            kind = .named(String(number))
        }

        /// Creates a version from a string.
        public init(stringLiteral name: String) {
            kind = .named(name)
        }

        /// The version's number or name, or `.build`.
        public var description: String {
            guard case .named(let name) = kind else { return ".build" }
            return name
        }

        /// Returns the text that processes of the same version have in common.
        func text(inRelease release: String?) -> String {
            guard case .named(let name) = kind else { return release ?? Executable.identity }
            return name
        }
    }

    /// Returns why a cache with these options cannot have a version and what to do instead, or `nil` if it can.
    package func obstacleToVersions(ofCache name: String) -> String? {
        if name.utf8.count > CacheName.baseBytesMax {
            return "a cache with a version needs a name of at most \(CacheName.baseBytesMax) bytes"
        }
        if acrossRegions == .values {
            return "other regions may run another version, so use nil, or set `acrossRegions` to .removals"
        }
        if preset == .cacheOnly {
            return "a new version would discard values that exist only in the cache; use nil, and make the new type decode the old values"
        }
        return nil
    }
}
