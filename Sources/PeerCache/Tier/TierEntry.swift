/// An entry that a peer writes to a ``TierStore``.
public struct TierEntry: Sendable, Hashable {
    /// The key, which starts with `peercache:1:`. It has at most 1,294 bytes, or 1,806 if the cluster and cache names contain colons.
    public let key: [UInt8]
    /// The value. Its size is between 13 and `n + 34` bytes, where `n` is the size of the largest cache value.
    public let value: [UInt8]
    /// The time after which the store should drop the entry, or nil if it never expires.
    public let lifetime: Duration?

    /// The version is the value's stamp, which follows a one-byte header.
    private static let versionOffset = 1
    private static let versionByteCount = 12

    package init(key: [UInt8], value: [UInt8], lifetime: Duration?) {
        self.key = key
        self.value = value
        self.lifetime = lifetime
    }

    /// The version, as 24 lowercase hexadecimal digits. Newer versions compare higher as strings. ``value`` also contains the version.
    public var version: String { Self.version(of: value) }

    /// Extracts the ``version`` from an entry's value, for stores that do not keep it separately.
    public static func version(of value: [UInt8]) -> String {
        value.dropFirst(versionOffset).prefix(versionByteCount).hexadecimalDigits
    }
}
