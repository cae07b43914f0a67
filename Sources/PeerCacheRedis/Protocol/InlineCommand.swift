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
