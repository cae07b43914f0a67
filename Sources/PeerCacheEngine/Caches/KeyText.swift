/// A key in a message: its text in quotes, with everything escaped but printable ASCII; in hexadecimal when it is no text. Cut to 64 bytes.
package struct KeyText: CustomStringConvertible {
    private static let bytesMax = 64
    private let bytes: [UInt8]
    private let isSecret: Bool

    package init(_ bytes: [UInt8], isSecret: Bool) { (self.bytes, self.isSecret) = (bytes, isSecret) }

    package var description: String {
        if isSecret { return "(secret)" }
        let shown = bytes.prefix(Self.bytesMax), rest = shown.count < bytes.count ? "… (\(bytes.count) bytes)" : ""
        if let text = text(of: shown) { return "\"\(text)\"\(rest)" }
        return "0x" + shown.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined() + rest
    }

    private func text(of shown: ArraySlice<UInt8>) -> String? {
        // The cut may go through a character.
        for cut in 0..<(shown.count < bytes.count ? 4 : 1) {
            guard let text = String(validating: shown.dropLast(cut), as: UTF8.self) else { continue }
            return text.isForPeople ? text.unicodeScalars.map { $0.escaped(asASCII: true) }.joined() : nil
        }
        return nil
    }
}

extension String {
    /// Whether it has no other control characters than line breaks and tabulators: numbers and ids as bytes can be UTF-8 by chance.
    package var isForPeople: Bool {
        unicodeScalars.allSatisfy { 0x20..<0x7F ~= $0.value || $0.value >= 0xA0 || [0x09, 0x0A, 0x0D].contains($0.value) }
    }
}
