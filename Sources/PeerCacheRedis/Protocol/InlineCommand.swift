/// Parses inline commands, which people type into a terminal. Words are separated by spaces and may be quoted as in Redis.
enum InlineCommand {
    /// Splits a line into words. Returns nil if a quote is not closed, or if a closing quote is followed by anything but whitespace.
    static func split(_ line: [UInt8]) -> [[UInt8]]? {
        var words: [[UInt8]] = []
        var index = 0
        while true {
            while index < line.count, isSpace(line[index]) {
                index += 1
            }
            guard index < line.count else { return words }
            var word: [UInt8] = []
            while index < line.count, !isSpace(line[index]) {
                let byte = line[index]
                index += 1
                guard byte == UInt8(ascii: "\"") || byte == UInt8(ascii: "'") else {
                    word.append(byte)
                    continue
                }
                guard parseQuoted(line, &index, by: byte, into: &word) else { return nil }
                if index < line.count, !isSpace(line[index]) {
                    return nil
                }
            }
            words.append(word)
        }
    }

    private static func isSpace(_ byte: UInt8) -> Bool {
        byte == 0x20 || 0x09...0x0D ~= byte || byte == 0
    }

    /// Appends the contents of a quoted string to `word`. Returns false if the closing quote is missing.
    private static func parseQuoted(_ line: [UInt8], _ index: inout Int, by quote: UInt8, into word: inout [UInt8]) -> Bool {
        while index < line.count {
            let byte = line[index]
            index += 1
            if byte == quote {
                return true
            }
            guard byte == UInt8(ascii: "\\"), index < line.count else {
                word.append(byte)
                continue
            }
            let next = line[index]
            if quote == UInt8(ascii: "'") {
                // Within single quotes, only the quote itself can be escaped.
                if next == quote {
                    index += 1
                }
                word.append(next == quote ? next : byte)
                continue
            }
            index += 1
            if next == UInt8(ascii: "x"), index + 1 < line.count, let high = hexDigit(line[index]), let low = hexDigit(line[index + 1]) {
                word.append(high << 4 | low)
                index += 2
                continue
            }
            switch next {
            case UInt8(ascii: "n"):
                word.append(0x0A)
            case UInt8(ascii: "r"):
                word.append(0x0D)
            case UInt8(ascii: "t"):
                word.append(0x09)
            case UInt8(ascii: "b"):
                word.append(0x08)
            case UInt8(ascii: "a"):
                word.append(0x07)
            default:
                word.append(next)
            }
        }
        return false
    }

    private static func hexDigit(_ byte: UInt8) -> UInt8? {
        Character(Unicode.Scalar(byte)).hexDigitValue.map { UInt8($0) }
    }
}
