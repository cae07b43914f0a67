/// Formats up to 64 bytes of a key for a message. A text key is quoted and escaped to printable ASCII. A binary key is shown in hex.
package struct KeyText: CustomStringConvertible {
    private static let bytesMax = 64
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
        let rest = prefix.count < bytes.count ? "… (\(bytes.count) bytes)" : ""
        if let text = text(of: prefix) {
            return "\"\(text)\"\(rest)"
        }
        return "0x" + prefix.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined() + rest
    }

    private func text(of prefix: ArraySlice<UInt8>) -> String? {
        // Truncation may have split a UTF-8 sequence, so drop up to three more bytes.
        for trimmed in 0..<(prefix.count < bytes.count ? 4 : 1) {
            guard let text = String(validating: prefix.dropLast(trimmed), as: UTF8.self) else { continue }
            return text.isPrintable ? text.unicodeScalars.map { $0.escaped(asASCII: true) }.joined() : nil
        }
        return nil
    }
}

extension String {
    /// Whether the string has no control characters except line breaks and tabs. This rejects binary keys that happen to be valid UTF-8.
    package var isPrintable: Bool {
        unicodeScalars.allSatisfy { 0x20..<0x7F ~= $0.value || $0.value >= 0xA0 || [0x09, 0x0A, 0x0D].contains($0.value) }
    }
}
