#if canImport(FoundationEssentials)
internal import FoundationEssentials
#else
internal import Foundation
#endif

/// The cache, key format and key that a user entered in the lookup form.
struct KeyLookupForm: Sendable, Hashable {
    enum Format: String, CaseIterable, Sendable {
        /// The key is written as the cache's key type parses it.
        case automatic = "Automatic"
        case text = "Text"
        case integer = "Integer"
        case uuid = "UUID"
        case hexadecimal = "Hex bytes"
    }

    var cache = ""
    var format = Format.automatic
    var key = ""

    /// The bytes that `CacheKey` would produce for the key, or nil if the text is not valid in the selected format.
    /// The automatic format counts as text here, because only the peer knows the cache's key type.
    var bytes: [UInt8]? {
        switch format {
        case .automatic, .text:
            Array(key.utf8)
        case .integer:
            integerBytes
        case .uuid:
            uuidBytes
        case .hexadecimal:
            hexadecimalBytes
        }
    }

    private var keyWithoutWhitespace: String { key.filter { !$0.isWhitespace } }

    private var integerBytes: [UInt8]? {
        let digits = keyWithoutWhitespace
        if let signed = Int64(digits) {
            return withUnsafeBytes(of: signed.bigEndian, Array.init)
        }
        // A number above `Int64.max` can only be a `UInt64`.
        guard let unsigned = UInt64(digits) else { return nil }
        return withUnsafeBytes(of: unsigned.bigEndian, Array.init)
    }

    private var uuidBytes: [UInt8]? {
        guard let uuid = UUID(uuidString: keyWithoutWhitespace) else { return nil }
        return withUnsafeBytes(of: uuid.uuid, Array.init)
    }

    private var hexadecimalBytes: [UInt8]? {
        var digits = key.utf8.filter { $0 != UInt8(ascii: " ") }
        if digits.starts(with: "0x".utf8) {
            digits.removeFirst(2)
        }
        let isHexadecimal = digits.allSatisfy { Character(Unicode.Scalar($0)).isHexDigit }
        guard isHexadecimal, digits.count.isMultiple(of: 2) else { return nil }

        return stride(from: 0, to: digits.count, by: 2).compactMap { start in
            let pair = String(decoding: digits[start...].prefix(2), as: UTF8.self)
            return UInt8(pair, radix: 16)
        }
    }
}
