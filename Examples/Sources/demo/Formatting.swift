import Foundation

/// Formats a number with a fixed number of decimal places.
func decimal(_ value: Double, places: Int) -> String {
    String(format: "%.\(places)f", value)
}

/// Formats a fraction as a percentage with one decimal place.
func percent(_ fraction: Double) -> String {
    "\(decimal(100 * fraction, places: 1)) %"
}

extension Duration {
    /// This duration as a number of milliseconds.
    var milliseconds: Double { self / .milliseconds(1) }

    /// The duration as text, such as "250 ms".
    func inMilliseconds(places: Int = 0) -> String {
        "\(decimal(milliseconds, places: places)) ms"
    }

    /// The duration as text, such as "10.2 s".
    var inSeconds: String { "\(decimal(milliseconds / 1_000, places: 1)) s" }
}

extension [String] {
    /// The first of these problems in parentheses, to append to a check's description. It is empty if there are no problems.
    var firstInParentheses: String {
        guard let first else { return "" }
        return " (\(first))"
    }
}
