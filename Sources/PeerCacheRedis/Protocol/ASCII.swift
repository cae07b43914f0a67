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
