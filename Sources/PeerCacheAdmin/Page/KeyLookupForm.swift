#if canImport(FoundationEssentials)
internal import FoundationEssentials
#else
internal import Foundation
#endif

/// The cache, key format and key that a user entered in the lookup form.
struct KeyLookupForm: Sendable, Hashable {
    enum Format: String, CaseIterable, Sendable {
        case text = "Text"
        case integer = "Integer"
        case uuid = "UUID"
        case hexadecimal = "Hex bytes"
    }

    var cache = ""
    var format = Format.text
    var key = ""

    /// The bytes that `CacheKey` would produce for the key, or nil if the text is not valid in the selected format.
    var bytes: [UInt8]? {
        switch format {
        case .text:
            return Array(key.utf8)
        case .integer:
            let digits = key.filter { !$0.isWhitespace }
            // A number above `Int64.max` can only be a `UInt64`.
            return (Int64(digits).map(UInt64.init(bitPattern:)) ?? UInt64(digits)).map { withUnsafeBytes(of: $0.bigEndian, Array.init) }
        case .uuid:
            return UUID(uuidString: key.filter { !$0.isWhitespace }).map { withUnsafeBytes(of: $0.uuid, Array.init) }
        case .hexadecimal:
            var digits = Array(key.utf8.filter { $0 != 0x20 })
            if digits.starts(with: Array("0x".utf8)) {
                digits.removeFirst(2)
            }
            guard digits.count.isMultiple(of: 2), digits.allSatisfy({ Character(Unicode.Scalar($0)).isHexDigit }) else { return nil }
            return stride(from: 0, to: digits.count, by: 2).compactMap {
                UInt8(String(decoding: digits[$0..<$0 + 2], as: UTF8.self), radix: 16)
            }
        }
    }
}
