internal import NIOCore

/// Parses and formats the scores of a sorted set, which are stored as text.
enum Score {
    /// Whole scores below this magnitude are written without a decimal point or an exponent.
    private static let integerFormatEnd = 1e17

    static func read(_ text: String) -> Double? {
        guard let score = Double(text), !score.isNaN else { return nil }
        return score
    }

    static func of(_ value: ByteBuffer) -> Double {
        Double(String(buffer: value)) ?? 0
    }

    static func text(_ score: Double) -> String {
        guard abs(score) < integerFormatEnd, let whole = Int64(exactly: score) else { return "\(score)" }
        return "\(whole)"
    }
}
