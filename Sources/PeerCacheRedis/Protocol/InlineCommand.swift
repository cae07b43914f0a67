/// Parses inline commands, which people type into a terminal. Words are separated by spaces and may be quoted as in Redis.
enum InlineCommand {
    private static let singleQuote = UInt8(ascii: "'")
    private static let doubleQuote = UInt8(ascii: "\"")

    /// Splits a line into words. Returns nil if a quote is not closed, or if a closing quote is followed by anything but whitespace.
    static func split(_ line: [UInt8]) -> [[UInt8]]? {
        var words: [[UInt8]] = []
        var rest = line.drop(while: isSeparator)
        while !rest.isEmpty {
            guard let word = readWord(from: &rest) else { return nil }
            words.append(word)
            rest = rest.drop(while: isSeparator)
        }
        return words
    }

    private static func isSeparator(_ byte: UInt8) -> Bool {
        ASCII.isWhitespace(byte) || byte == 0
    }

    private static func readWord(from rest: inout ArraySlice<UInt8>) -> [UInt8]? {
        var word: [UInt8] = []
        while let byte = rest.first, !isSeparator(byte) {
            rest.removeFirst()
            guard byte == singleQuote || byte == doubleQuote else {
                word.append(byte)
                continue
            }

            guard let quoted = readQuoted(from: &rest, until: byte) else { return nil }
            word += quoted
            if let next = rest.first, !isSeparator(next) {
                return nil
            }
        }
        return word
    }

    /// Reads the contents of a quoted string and its closing quote. Returns nil if the closing quote is missing.
    private static func readQuoted(from rest: inout ArraySlice<UInt8>, until quote: UInt8) -> [UInt8]? {
        var contents: [UInt8] = []
        while let byte = rest.popFirst() {
            if byte == quote {
                return contents
            }

            if byte != ASCII.backslash {
                contents.append(byte)
            } else if quote == doubleQuote {
                guard let escaped = readEscapeSequence(from: &rest) else { return nil }
                contents.append(escaped)
            } else if rest.first == singleQuote {
                // Within single quotes, only the quote itself can be escaped.
                contents.append(rest.removeFirst())
            } else {
                contents.append(byte)
            }
        }
        return nil
    }

    /// Reads what follows a backslash within double quotes, and returns the byte that it stands for. Returns nil at the end of the line.
    private static func readEscapeSequence(from rest: inout ArraySlice<UInt8>) -> UInt8? {
        guard let code = rest.popFirst() else { return nil }
        switch Unicode.Scalar(code) {
        case "x":
            return readHexByte(from: &rest) ?? code
        case "n":
            return ASCII.lineFeed
        case "r":
            return ASCII.carriageReturn
        case "t":
            return ASCII.tab
        case "b":
            return ASCII.backspace
        case "a":
            return ASCII.bell
        default:
            return code
        }
    }

    /// Reads two hexadecimal digits. If they are not there, this consumes nothing and returns nil.
    private static func readHexByte(from rest: inout ArraySlice<UInt8>) -> UInt8? {
        guard let high = rest.first.flatMap(hexDigit) else { return nil }
        guard let low = rest.dropFirst().first.flatMap(hexDigit) else { return nil }
        rest.removeFirst(2)
        return high * 16 + low
    }

    private static func hexDigit(_ byte: UInt8) -> UInt8? {
        Character(Unicode.Scalar(byte)).hexDigitValue.map { UInt8($0) }
    }
}

/// The ASCII codes and character classes that the protocol uses.
enum ASCII {
    static let bell: UInt8 = 0x07
    static let backspace: UInt8 = 0x08
    static let tab: UInt8 = 0x09
    static let lineFeed: UInt8 = 0x0A
    static let carriageReturn: UInt8 = 0x0D
    static let space: UInt8 = 0x20
    static let minus: UInt8 = 0x2D
    static let zero: UInt8 = 0x30
    static let backslash: UInt8 = 0x5C

    /// A carriage return and a line feed, read as one big-endian integer.
    static let crlf: UInt16 = 0x0D0A
    static let crlfBytes = 2

    /// The distance from an uppercase letter to its lowercase form.
    private static let caseOffset: UInt8 = 0x20

    static func isDigit(_ byte: UInt8) -> Bool {
        byte >= zero && byte <= UInt8(ascii: "9")
    }

    static func isWhitespace(_ byte: UInt8) -> Bool {
        byte == space || (byte >= tab && byte <= carriageReturn)
    }

    /// Returns whether the byte is a printable character other than a space.
    static func isVisible(_ byte: UInt8) -> Bool {
        byte > space && byte <= UInt8(ascii: "~")
    }

    static func uppercased(_ byte: UInt8) -> UInt8 {
        guard byte >= UInt8(ascii: "a"), byte <= UInt8(ascii: "z") else { return byte }
        return byte - caseOffset
    }

    static func lowercased(_ byte: UInt8) -> UInt8 {
        guard byte >= UInt8(ascii: "A"), byte <= UInt8(ascii: "Z") else { return byte }
        return byte + caseOffset
    }
}
