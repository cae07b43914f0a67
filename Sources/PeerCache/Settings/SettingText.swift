/// Finds and removes stray characters that editors, shells and environment files add to a setting.
enum SettingText {
    static let byteOrderMark: Unicode.Scalar = "\u{FEFF}"
    private static let quotes: [(opening: Character, closing: Character)] = [("\"", "\""), ("'", "'"), ("“", "”"), ("‘", "’")]

    /// Returns the text without surrounding white space, invisible characters and quotation marks.
    static func cleaned(_ text: some StringProtocol) -> String {
        let text = trimming(text, isBlank)
        return isQuoted(text) ? trimming(text.dropFirst().dropLast(), isBlank) : text
    }

    static func trimmingWhitespace(_ text: some StringProtocol) -> String {
        trimming(text) { $0.properties.isWhitespace }
    }

    /// Describes the stray characters in the text, without revealing the text itself.
    static func artifacts(in text: String) -> [String] {
        var found: [String] = []
        let scalars = text.unicodeScalars
        if scalars.contains(byteOrderMark) {
            found.append("a byte-order mark (BOM)")
        }
        if scalars.contains("\0") {
            found.append("NUL bytes (UTF-16 without a byte-order mark)")
        }
        if scalars.contains(where: { isInvisible($0) && $0 != byteOrderMark && $0 != "\0" }) {
            found.append("an invisible character")
        }
        if scalars.contains("\r") {
            found.append("a Windows line ending (CR)")
        } else if trimmingWhitespace(text) != text {
            found.append("leading or trailing white space")
        }
        let visible = trimming(text, isBlank)
        if quotes.contains(where: { visible.first == $0.opening && visible.last == $0.closing }), visible.count > 1 {
            found.append("quotation marks")
        }
        if text.contains(" #") {
            found.append("a trailing # comment")
        }
        return found
    }

    /// Whether one pair of quotation marks encloses the whole text, which is not the case for a list such as `"a","b"`.
    private static func isQuoted(_ text: String) -> Bool {
        guard text.count > 1 else { return false }
        let inner = text.dropFirst().dropLast()
        return quotes.contains { quote in
            text.first == quote.opening && text.last == quote.closing && !inner.contains(quote.closing)
        }
    }

    private static func isBlank(_ scalar: Unicode.Scalar) -> Bool {
        scalar.properties.isWhitespace || isInvisible(scalar)
    }

    private static func isInvisible(_ scalar: Unicode.Scalar) -> Bool {
        [.format, .control].contains(scalar.properties.generalCategory) && !scalar.properties.isWhitespace
    }

    private static func trimming(_ text: some StringProtocol, _ isUnwanted: (Unicode.Scalar) -> Bool) -> String {
        var scalars = Array(text.unicodeScalars.drop(while: isUnwanted))
        while let last = scalars.last, isUnwanted(last) {
            scalars.removeLast()
        }
        return String(String.UnicodeScalarView(scalars))
    }
}
