internal import PeerCacheEngine

/// Formats the hot keys for the admin page.
extension RecentStatistics {
    private static let keyCharactersMax = 64
    private static let keyBytesMax = 32
    /// Eight random bytes are rarely below this number, so a smaller value is probably an integer key.
    private static let plausibleIntegerLimit: UInt64 = 1 << 48
    private static let uuidByteCount = 16
    private static let uuidGroups = [0..<4, 4..<6, 6..<8, 8..<10, 10..<16]

    /// Formats a key for display. Uses the cache's key type if it is known, and otherwise guesses the type from the bytes.
    static func describe(key bytes: [UInt8], of types: CacheTypes) -> String {
        let number = bytes.withUnsafeBytes { UInt64(keyBytes: $0) }
        if types.key == "Swift.Int", let number {
            return "\(Int64(bitPattern: number))"
        }
        if types.key == "Swift.UInt64", let number {
            return "\(number)"
        }
        if let text = String(validating: bytes, as: UTF8.self), text.isPrintable {
            return describe(text: text)
        }
        if let number, number < plausibleIntegerLimit {
            return "\(number)"
        }
        return describe(binary: bytes)
    }

    /// Escapes control characters, and truncates a long text.
    private static func describe(text: String) -> String {
        let escaped = text.unicodeScalars.map { $0 < " " ? $0.escaped(asASCII: true) : String($0) }.joined()
        guard escaped.count > keyCharactersMax else { return escaped }
        return escaped.prefix(keyCharactersMax - 1) + "…"
    }

    /// Formats bytes as a UUID if they have its length, and otherwise as a hexadecimal number.
    private static func describe(binary bytes: [UInt8]) -> String {
        if bytes.count == uuidByteCount {
            return uuidGroups.map { bytes[$0].hexadecimalDigits }.joined(separator: "-")
        }
        let ellipsis = bytes.count > keyBytesMax ? "…" : ""
        return "0x" + bytes.prefix(keyBytesMax).hexadecimalDigits + ellipsis
    }
}
