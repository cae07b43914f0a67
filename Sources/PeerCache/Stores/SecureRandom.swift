/// Generates the parts of session IDs that must not be guessable.
enum SecureRandom {
    /// Returns 16 digits for each random 64-bit word. The system's generator is cryptographically secure on all supported platforms.
    static func hexadecimalDigits(wordCount: Int) -> String {
        var digits = ""
        for _ in 0..<wordCount {
            let word = UInt64.random(in: .min ... .max)
            digits += withUnsafeBytes(of: word) { $0.hexadecimalDigits }
        }
        return digits
    }
}
