/// An HTML fragment. Interpolated strings are escaped, so the name of a peer, cache or key cannot inject markup.
struct HTML: Sendable, ExpressibleByStringInterpolation {
    private(set) var text: String

    init(stringLiteral value: String) {
        text = value
    }

    init(stringInterpolation: StringInterpolation) {
        text = stringInterpolation.text
    }

    /// Wraps text without escaping it. Use this only for literals in this library's source code.
    init(trusted text: StaticString) {
        self.text = text.description
    }

    private init(text: String) {
        self.text = text
    }

    static let none: HTML = ""

    struct StringInterpolation: StringInterpolationProtocol {
        fileprivate var text = ""

        init(literalCapacity: Int, interpolationCount: Int) {
            text.reserveCapacity(literalCapacity + interpolationCount * 16)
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

    /// Escapes text for element content and quoted attributes. Control characters are replaced with U+FFFD. Bidirectional formatting
    /// characters are replaced too, because they would change the direction of the surrounding text.
    static func escaped(_ text: String) -> String {
        var escaped = ""
        for scalar in text.unicodeScalars {
            switch scalar.value {
            case 0x26:
                escaped += "&amp;"
            case 0x3C:
                escaped += "&lt;"
            case 0x3E:
                escaped += "&gt;"
            case 0x22:
                escaped += "&quot;"
            case 0x27:
                escaped += "&#39;"
            case 0..<0x20, 0x7F..<0xA0, 0x200E, 0x200F, 0x202A...0x202E, 0x2066...0x2069:
                escaped += "\u{FFFD}"
            default:
                escaped.unicodeScalars.append(scalar)
            }
        }
        return escaped
    }

    static func percentEncoded(_ text: String) -> String {
        text.utf8.reduce(into: "") { path, byte in
            switch byte {
            case 0x30...0x39, 0x41...0x5A, 0x61...0x7A, 0x2D, 0x2E, 0x5F, 0x7E:
                path.unicodeScalars.append(Unicode.Scalar(byte))
            default:
                path += "%" + (byte < 16 ? "0" : "") + String(byte, radix: 16, uppercase: true)
            }
        }
    }
}
