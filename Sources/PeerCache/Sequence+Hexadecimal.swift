extension Sequence<UInt8> {
    /// The bytes as lowercase hexadecimal digits, two for each byte.
    var hexadecimalDigits: String {
        var text = ""
        for byte in self {
            let digits = String(byte, radix: 16)
            text += digits.count == 1 ? "0" + digits : digits
        }
        return text
    }
}
