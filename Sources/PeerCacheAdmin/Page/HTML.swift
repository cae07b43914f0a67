/// An HTML fragment. Interpolated strings are escaped, so the name of a peer, cache or key cannot inject markup.
struct HTML: Sendable, ExpressibleByStringInterpolation {
    private(set) var text: String

    init(stringLiteral value: String) {
        text = value
    }

    init(stringInterpolation: StringInterpolation) {
        text = stringInterpolation.text
    }

    private init(text: String) {
        self.text = text
    }

    static let none: HTML = ""
    private static let replacementCharacter = "\u{FFFD}"

    struct StringInterpolation: StringInterpolationProtocol {
        private static let typicalInterpolationBytes = 16

        fileprivate var text = ""

        init(literalCapacity: Int, interpolationCount: Int) {
            text.reserveCapacity(literalCapacity + interpolationCount * Self.typicalInterpolationBytes)
        }

        mutating func appendLiteral(_ literal: String) {
            text += literal
        }

        mutating func appendInterpolation(_ value: String) {
            text += HTML.escaped(value)
        }

        mutating func appendInterpolation(_ value: Int) {
            text += String(value)
        }

        mutating func appendInterpolation(_ html: HTML) {
            text += html.text
        }

        mutating func appendInterpolation(_ parts: [HTML]) {
            for part in parts {
                text += part.text
            }
        }
    }

    static func + (left: HTML, right: HTML) -> HTML {
        HTML(text: left.text + right.text)
    }

    static func joined(_ parts: [HTML], separator: HTML) -> HTML {
        HTML(text: parts.map(\.text).joined(separator: separator.text))
    }

    /// Returns this fragment if the condition holds, and otherwise an empty one.
    func only(if condition: Bool) -> HTML {
        condition ? self : .none
    }

    /// Escapes text for element content and quoted attributes. Control characters are replaced with U+FFFD. Bidirectional formatting
    /// characters are replaced too, because they would change the direction of the surrounding text.
    static func escaped(_ text: String) -> String {
        var escaped = ""
        for scalar in text.unicodeScalars {
            switch scalar {
            case "&":
                escaped += "&amp;"
            case "<":
                escaped += "&lt;"
            case ">":
                escaped += "&gt;"
            case "\"":
                escaped += "&quot;"
            case "'":
                escaped += "&#39;"
            case "\u{0}"..."\u{1F}", "\u{7F}"..."\u{9F}":  // Control characters.
                escaped += replacementCharacter
            case "\u{200E}", "\u{200F}", "\u{202A}"..."\u{202E}", "\u{2066}"..."\u{2069}":  // Bidirectional formatting characters.
                escaped += replacementCharacter
            default:
                escaped.unicodeScalars.append(scalar)
            }
        }
        return escaped
    }

    /// Escapes every byte except the unreserved characters of a URL (RFC 3986, section 2.3).
    static func percentEncoded(_ text: String) -> String {
        var encoded = ""
        for byte in text.utf8 {
            let scalar = Unicode.Scalar(byte)
            switch scalar {
            case "0"..."9", "A"..."Z", "a"..."z", "-", ".", "_", "~":
                encoded.unicodeScalars.append(scalar)
            default:
                let digits = String(byte, radix: 16, uppercase: true)
                encoded += digits.count == 1 ? "%0\(digits)" : "%\(digits)"
            }
        }
        return encoded
    }
}
