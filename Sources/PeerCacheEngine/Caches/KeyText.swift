/// Formats up to 64 bytes of a key for a message. A text key is quoted and escaped to printable ASCII. A binary key is shown in hex.
package struct KeyText: CustomStringConvertible {
    private static let bytesMax = 64
    /// A UTF-8 sequence has at most four bytes, so truncation leaves at most three bytes of an incomplete one.
    private static let incompleteSequenceBytesMax = 3

    private let bytes: [UInt8]
    private let isSecret: Bool

    package init(_ bytes: [UInt8], isSecret: Bool) {
        self.bytes = bytes
        self.isSecret = isSecret
    }

    package var description: String {
        if isSecret {
            return "(secret)"
        }
        let prefix = bytes.prefix(Self.bytesMax)
        let suffix = isTruncated ? "… (\(bytes.count) bytes)" : ""
        if let text = text(of: prefix) {
            return "\"\(text)\"\(suffix)"
        }
        return "0x" + prefix.map(Self.hexDigits).joined() + suffix
    }

    private var isTruncated: Bool { bytes.count > Self.bytesMax }

    private static func hexDigits(of byte: UInt8) -> String {
        let digits = String(byte, radix: 16)
        return digits.count == 1 ? "0" + digits : digits
    }

    /// Returns the escaped text, or `nil` if the bytes are not printable UTF-8.
    private func text(of prefix: ArraySlice<UInt8>) -> String? {
        let trimmedMax = isTruncated ? Self.incompleteSequenceBytesMax : 0
        for trimmed in 0...trimmedMax {
            guard let text = String(validating: prefix.dropLast(trimmed), as: UTF8.self) else { continue }
            guard text.isPrintable else { return nil }
            return text.unicodeScalars.map { $0.escaped(asASCII: true) }.joined()
        }
        return nil
    }
}
