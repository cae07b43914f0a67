/// Builds and takes apart the names of cache versions (`protocol.md, "Versions"`).
///
/// Each version is an ordinary cache, whose name is the application's name for the cache, the *base name*, followed by a suffix. Peers
/// therefore recognize versions of one cache by their names alone.
package enum CacheName {
    private static let separator = "#version:"
    private static let digitCount = 16
    private static let suffixByteCount = separator.utf8.count + digitCount

    /// The longest base name that leaves room for a version.
    package static let baseBytesMax = WireLimits.cacheNameBytesMax - suffixByteCount

    package static func version(_ id: UInt64, of baseName: String) -> String {
        let digits = String(id, radix: 16)
        let padding = String(repeating: "0", count: digitCount - digits.count)
        return baseName + separator + padding + digits
    }

    package static func isVersion(_ name: some Collection<UInt8>) -> Bool {
        name.count > suffixByteCount && name.suffix(suffixByteCount).starts(with: separator.utf8)
    }

    /// Returns the name without its version. A name that has no version is its own base name.
    package static func base(of name: String) -> String {
        guard isVersion(name.utf8) else { return name }
        return String(decoding: name.utf8.dropLast(suffixByteCount), as: UTF8.self)
    }
}
